# Generated from contracts/ by ./dev crds. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: taskruns.fleet.nationtech.io
  labels:
    fleet.nationtech.io/protected: "true"
spec:
  group: fleet.nationtech.io
  scope: Namespaced
  names:
    kind: TaskRun
    singular: taskrun
    plural: taskruns
    shortNames:
      - frun
    categories:
      - fleet
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Phase
          type: string
          jsonPath: .status.phase
        - name: Reason
          type: string
          jsonPath: .status.conditions[?(@.type=="Complete")].reason
        - name: Done
          type: integer
          jsonPath: .status.succeeded
        - name: Targets
          type: integer
          jsonPath: .status.targets
        - name: Failed
          type: integer
          jsonPath: .status.failed
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
        - name: Deadline
          type: string
          jsonPath: .status.expiresAt
          priority: 1
        - name: Last error
          type: string
          jsonPath: .status.lastError
          priority: 1
      schema:
        openAPIV3Schema:
          description: A one-off operating system upgrade or reboot on a set of devices.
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
              description: The desired state. Must have exactly one of systemUpgradeV1 and rebootV1. Cannot be changed once the run is
                created, create another TaskRun.
              type: object
              required:
                - allowedGroups
                - targetSelector
                - deadlineSeconds
              x-kubernetes-validations:
                - rule: has(self.systemUpgradeV1) != has(self.rebootV1)
                  message: must have exactly one of systemUpgradeV1 and rebootV1
                - rule: self == oldSelf
                  message: cannot be changed once the run is created, create another TaskRun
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
                        example.com/site, up to 317 characters. Each value: a label value (letters, digits and inner . _
                        -), up to 63 characters. Must not have a key prefix longer than 253 characters. Each label must
                        have a value."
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
            status:
              description: The observed state. Only the operator writes it.
              type: object
              required:
                - phase
                - targets
                - canaries
                - released
                - succeeded
                - failed
                - incapable
              properties:
                phase:
                  description: How far the task has come. Complete and Failed are final.
                  type: string
                  enum:
                    - Planning
                    - Running
                    - Complete
                    - Failed
                reason:
                  description: Why it is in this phase.
                  type: string
                  enum:
                    - WaitingForGroups
                    - PlanNotWritten
                    - CanariesReleased
                    - AllReleased
                    - AllSucceeded
                    - NoTargets
                    - CanaryIncapable
                    - TooManyTargets
                    - TargetRevoked
                    - CanaryFailed
                    - CanaryTimedOut
                    - DevicesFailed
                    - DeadlineExceeded
                    - PlanLost
                targets:
                  description: Devices of the frozen plan, canaries included.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                canaries:
                  description: Targets that go first.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                released:
                  description: Targets that were told to start.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                succeeded:
                  description: Targets that succeeded, and sent a heartbeat before the deadline.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                failed:
                  description: Targets that failed. After a timeout this includes late and missing ones.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                incapable:
                  description: Matching devices that were left out, for example for an old updater.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                startedAt:
                  description: When the plan was frozen. A UTC time such as 2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                expiresAt:
                  description: The deadline. A UTC time such as 2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                completedAt:
                  description: When the task ended. A UTC time such as 2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                lastError:
                  description: Latest error, with the device's id if it concerns one. Text, up to 1024 characters.
                  type: string
                  maxLength: 1024
                awaitedDeployment:
                  description: A deployment that was healthy on a canary before the task, and has not been healthy since the canary
                    finished.
                  type: object
                  required:
                    - name
                    - device
                  properties:
                    name:
                      description: The name of the deployment. A resource name (lower-case letters, digits, inner hyphens and dots), up to 253
                        characters.
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*$
                    device:
                      description: The canary. A device id (lower-case letters, digits and inner hyphens), up to 63 characters.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                unprovenCanary:
                  description: A canary whose packages began to change, and which has not shown that it works. It stops the task's
                    schedule. A device id (lower-case letters, digits and inner hyphens), up to 63 characters.
                  type: string
                  minLength: 1
                  maxLength: 63
                  pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                refusedCopy:
                  description: Whether the task was not started because it is a copy of an earlier one.
                  type: boolean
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
                phase: Planning
                targets: 0
                canaries: 0
                released: 0
                succeeded: 0
                failed: 0
                incapable: 0
                observedGeneration: 0
