# Generated from contracts/ by ./dev crds. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: taskschedules.fleet.nationtech.io
  labels:
    fleet.nationtech.io/protected: "true"
spec:
  group: fleet.nationtech.io
  scope: Namespaced
  names:
    kind: TaskSchedule
    singular: taskschedule
    plural: taskschedules
    shortNames:
      - fsched
    categories:
      - fleet
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Schedule
          type: string
          jsonPath: .status.cron
        - name: Accepted
          type: string
          jsonPath: .status.conditions[?(@.type=="Accepted")].status
        - name: Suspend
          type: boolean
          jsonPath: .spec.suspend
        - name: Next
          type: string
          jsonPath: .status.nextTick
        - name: Last run
          type: string
          jsonPath: .status.lastRun.phase
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
        - name: Task
          type: string
          jsonPath: .status.lastRun.name
          priority: 1
        - name: Last skipped
          type: string
          jsonPath: .status.lastSkipped.dueAt
          priority: 1
        - name: Why
          type: string
          jsonPath: .status.lastSkipped.reason
          priority: 1
      schema:
        openAPIV3Schema:
          description: A task that starts again at recurring times.
          type: object
          required:
            - spec
          properties:
            apiVersion:
              type: string
            kind:
              type: string
            metadata:
              type: object
              properties:
                name:
                  type: string
                  maxLength: 253
                  pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*$
            spec:
              description: The desired state.
              type: object
              required:
                - schedule
                - template
              properties:
                schedule:
                  description: When it fires, in UTC. Must have exactly one of daily, weekly, yearly and cron.
                  type: object
                  x-kubernetes-validations:
                    - rule: "[has(self.daily), has(self.weekly), has(self.yearly), has(self.cron)].exists_one(is, is)"
                      message: must have exactly one of daily, weekly, yearly and cron
                  x-kubernetes-map-type: atomic
                  properties:
                    daily:
                      description: Fires every day.
                      type: object
                      required:
                        - at
                      properties:
                        at:
                          description: The time of day in UTC, such as "02:30". A UTC time of day from 00:00 to 23:59, up to 5 characters.
                          type: string
                          minLength: 1
                          maxLength: 5
                          pattern: ^(?:[01][0-9]|2[0-3]):[0-5][0-9]$
                    weekly:
                      description: Fires every week.
                      type: object
                      required:
                        - day
                        - at
                      properties:
                        day:
                          description: The weekday.
                          type: string
                          enum:
                            - Sun
                            - Mon
                            - Tue
                            - Wed
                            - Thu
                            - Fri
                            - Sat
                            - Sunday
                            - Monday
                            - Tuesday
                            - Wednesday
                            - Thursday
                            - Friday
                            - Saturday
                        at:
                          description: The time of day in UTC, such as "02:30". A UTC time of day from 00:00 to 23:59, up to 5 characters.
                          type: string
                          minLength: 1
                          maxLength: 5
                          pattern: ^(?:[01][0-9]|2[0-3]):[0-5][0-9]$
                    yearly:
                      description: Fires every year.
                      type: object
                      required:
                        - month
                        - day
                        - at
                      properties:
                        month:
                          description: The month, where 1 is January. From 1 to 12.
                          type: integer
                          format: int64
                          minimum: 1
                          maximum: 12
                        day:
                          description: The day of the month. From 1 to 31.
                          type: integer
                          format: int64
                          minimum: 1
                          maximum: 31
                        at:
                          description: The time of day in UTC, such as "02:30". A UTC time of day from 00:00 to 23:59, up to 5 characters.
                          type: string
                          minLength: 1
                          maxLength: 5
                          pattern: ^(?:[01][0-9]|2[0-3]):[0-5][0-9]$
                    cron:
                      description: "Fires whenever the time matches. A cron expression, up to 128 characters. Must not name a time zone:
                        schedules are always UTC. Must have exactly 5 fields (minute, hour, day of month, month, day of
                        week). Must have * as the day of month or the day of week."
                      type: string
                      minLength: 1
                      maxLength: 128
                      x-kubernetes-validations:
                        - rule: "!self.contains('TZ=')"
                          message: "must not name a time zone: schedules are always UTC"
                        - rule: self.matches(r'^\s*(\S+\s+){4}\S+\s*$')
                          message: must have exactly 5 fields (minute, hour, day of month, month, day of week)
                        - rule: "!self.matches(r'^\\s*(\\S+\\s+){2}([^\\s*]|\\S\\S+)\\s+\\S+\\s+([^\\s*]|\\S\\S+)\\s*$')"
                          message: must have * as the day of month or the day of week
                template:
                  description: The spec of each TaskRun. A change affects only later tasks. Must have exactly one of systemUpgradeV1 and
                    rebootV1.
                  type: object
                  required:
                    - allowedGroups
                    - targetSelector
                    - deadlineSeconds
                  x-kubernetes-validations:
                    - rule: has(self.systemUpgradeV1) != has(self.rebootV1)
                      message: must have exactly one of systemUpgradeV1 and rebootV1
                  properties:
                    allowedGroups:
                      description: "Only devices in at least one of these groups are targeted. 1 to 64 items. Each item: a group name
                        (letters, digits and . _ : / -), up to 128 characters. Must not name a group twice."
                      type: array
                      minItems: 1
                      maxItems: 64
                      x-kubernetes-validations:
                        - rule: self.all(a, self.exists_one(b, a == b))
                          message: must not name a group twice
                      items:
                        type: string
                        minLength: 1
                        maxLength: 128
                        pattern: ^[A-Za-z0-9](?:[A-Za-z0-9._:/-]*[A-Za-z0-9])?$
                    targetSelector:
                      description: Selects among the devices of allowedGroups; {} selects them all.
                      type: object
                      x-kubernetes-map-type: atomic
                      properties:
                        matchLabels:
                          description: "A device must have all of these labels. Up to 64 entries. Each key: a label key such as site or
                            example.com/site, up to 317 characters. Each value: a label value (letters, digits and inner
                            . _ -), up to 63 characters. Must not have a key prefix longer than 253 characters. Each
                            label must have a value."
                          type: object
                          maxProperties: 64
                          x-kubernetes-validations:
                            - rule: self.all(key, size(key) <= 317 &&
                                key.matches(r'^(?:[a-z0-9](?:[a-z0-9.-]*[a-z0-9])?\/)?[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$'))
                              message: each key must be a label key such as site or example.com/site, of at most 317 characters
                            - rule: self.all(key, key.indexOf('/') <= 253)
                              message: must not have a key prefix longer than 253 characters
                            - rule: self.all(key, type(self[key]) == string)
                              message: each label must have a value
                          nullable: true
                          additionalProperties:
                            type: string
                            maxLength: 63
                            pattern: ^(?:[A-Za-z0-9](?:[A-Za-z0-9._-]*[A-Za-z0-9])?)?$
                            nullable: true
                        matchExpressions:
                          description: "Not supported: if present, even empty, no device matches. A deployment stays where it runs."
                          nullable: true
                          x-kubernetes-preserve-unknown-fields: true
                    deadlineSeconds:
                      description: Every device must succeed within this many seconds of the task's creation. From 60 to 604800.
                      type: integer
                      format: int64
                      minimum: 60
                      maximum: 604800
                    systemUpgradeV1:
                      description: "Upgrades all apt packages, and reboots if needed. Always {}: the policy is built into the updater."
                      type: object
                      maxProperties: 0
                      x-kubernetes-preserve-unknown-fields: true
                    rebootV1:
                      description: Reboots each device once, unless it has booted since the task was created. Always {}.
                      type: object
                      maxProperties: 0
                      x-kubernetes-preserve-unknown-fields: true
                suspend:
                  description: If true, every tick is skipped. An active task continues.
                  type: boolean
                runRequestedAt:
                  description: Asks for one extra task at this time, even while suspended. A time with its zone, such as
                    2026-01-31T12:00:00Z.
                  type: string
                  minLength: 1
                  maxLength: 35
                  pattern: ^([0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2})(?:\.[0-9]{1,9})?(?:Z|[+-](?:[01][0-9]|2[0-3]):[0-5][0-9])$
                  format: date-time
                acknowledgedTask:
                  description: Set it to status.stoppedBy.task to resume a schedule that a canary has stopped, as 'fleetctl schedule
                    resume' does. A resource name (lower-case letters, digits, inner hyphens and dots), up to 253
                    characters.
                  type: string
                  minLength: 1
                  maxLength: 253
                  pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*$
            status:
              description: The observed state. Only the operator writes it.
              type: object
              properties:
                cron:
                  description: The schedule as a cron expression. Absent if it is not accepted. One line of text, up to 128 characters.
                  type: string
                  maxLength: 128
                  pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                since:
                  description: When that expression took effect. Earlier ticks never run. A UTC time such as 2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                lastTick:
                  description: The latest tick that was run or skipped. A UTC time such as 2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                lastRequest:
                  description: The latest runRequestedAt that was run or skipped. A UTC time such as 2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                nextTick:
                  description: The next tick. Absent if the schedule is suspended, stopped or not accepted. A UTC time such as
                    2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                claim:
                  description: The task that an operator is about to create.
                  type: object
                  required:
                    - dueAt
                    - manual
                    - expiresAt
                  properties:
                    dueAt:
                      description: The tick, or the time of the request. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                    manual:
                      description: Whether it was a request.
                      type: boolean
                    expiresAt:
                      description: When another operator may take over. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                lastRun:
                  description: The latest task.
                  type: object
                  required:
                    - name
                    - dueAt
                    - manual
                    - phase
                    - expiresAt
                  properties:
                    name:
                      description: The name of the TaskRun. A resource name (lower-case letters, digits, inner hyphens and dots), up to 253
                        characters.
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*$
                    dueAt:
                      description: The tick, or the time of the request. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                    manual:
                      description: Whether it was a request.
                      type: boolean
                    phase:
                      description: Its phase, or Deleted if it was deleted before it ended.
                      type: string
                      enum:
                        - Planning
                        - Running
                        - Complete
                        - Failed
                        - Deleted
                    reason:
                      description: Why it ended. A PascalCase reason, up to 128 characters.
                      type: string
                      minLength: 1
                      maxLength: 128
                      pattern: ^[A-Z][A-Za-z0-9]*$
                    expiresAt:
                      description: Its deadline. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                    completedAt:
                      description: When it ended, or was found deleted. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                    unprovenCanary:
                      description: As in the status of the TaskRun. A device id (lower-case letters, digits and inner hyphens), up to 63
                        characters.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                lastSkipped:
                  description: The latest tick or request that got no task.
                  type: object
                  required:
                    - dueAt
                    - manual
                    - reason
                    - message
                  properties:
                    dueAt:
                      description: The tick, or the time of the request. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                    manual:
                      description: Whether it was a request.
                      type: boolean
                    reason:
                      description: One of RunActive, Suspended, TooLate. A PascalCase reason, up to 128 characters.
                      type: string
                      minLength: 1
                      maxLength: 128
                      pattern: ^[A-Z][A-Za-z0-9]*$
                    message:
                      description: The reason in words. Text, up to 1024 characters.
                      type: string
                      maxLength: 1024
                stoppedBy:
                  description: The task that has stopped the schedule. Every tick is skipped meanwhile.
                  type: object
                  required:
                    - task
                    - canary
                    - at
                  properties:
                    task:
                      description: The name of the TaskRun. Copy it to spec.acknowledgedTask to resume the schedule. A resource name
                        (lower-case letters, digits, inner hyphens and dots), up to 253 characters.
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*$
                    canary:
                      description: The canary that failed or stayed away after its packages began to change. A device id (lower-case letters,
                        digits and inner hyphens), up to 63 characters.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                    at:
                      description: When the TaskRun ended. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                conditions:
                  description: What the operator has observed, one entry per type. Up to 16 items.
                  type: array
                  maxItems: 16
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - type
                  items:
                    type: object
                    required:
                      - type
                      - status
                      - reason
                      - message
                      - lastTransitionTime
                    properties:
                      type:
                        description: What the condition is about, such as Ready. A PascalCase reason, up to 128 characters.
                        type: string
                        minLength: 1
                        maxLength: 128
                        pattern: ^[A-Z][A-Za-z0-9]*$
                      status:
                        description: Whether it holds.
                        type: string
                        enum:
                          - "True"
                          - "False"
                          - Unknown
                      reason:
                        description: Why, as one word for scripts. A PascalCase reason, up to 128 characters.
                        type: string
                        minLength: 1
                        maxLength: 128
                        pattern: ^[A-Z][A-Za-z0-9]*$
                      message:
                        description: Why, for people. Text, up to 1024 characters.
                        type: string
                        maxLength: 1024
                      lastTransitionTime:
                        description: When the status last changed. A UTC time such as 2026-01-31T12:00:00.000Z.
                        type: string
                        minLength: 1
                        maxLength: 24
                        pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                        format: date-time
                      observedGeneration:
                        description: The metadata.generation that this is based on.
                        type: integer
                        format: int64
                        minimum: 0
                        maximum: 9007199254740991
                observedGeneration:
                  description: The metadata.generation that this is based on.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
              default:
                observedGeneration: 0
