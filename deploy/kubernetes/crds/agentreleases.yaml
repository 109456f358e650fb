# Generated from contracts/ by ./dev crds. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: agentreleases.fleet.nationtech.io
  labels:
    fleet.nationtech.io/protected: "true"
spec:
  group: fleet.nationtech.io
  scope: Namespaced
  names:
    kind: AgentRelease
    singular: agentrelease
    plural: agentreleases
    shortNames:
      - frel
    categories:
      - fleet
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Version
          type: string
          jsonPath: .spec.version
        - name: Rev
          type: integer
          jsonPath: .spec.revision
        - name: Priority
          type: integer
          jsonPath: .spec.priority
        - name: State
          type: string
          jsonPath: .status.conditions[?(@.type=="Progressing")].reason
        - name: Current
          type: integer
          jsonPath: .status.current
        - name: Targets
          type: integer
          jsonPath: .status.targets
        - name: Upgrading
          type: integer
          jsonPath: .status.upgrading
        - name: Problems
          type: string
          jsonPath: .status.conditions[?(@.type=="Degraded")].reason
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
        - name: Failed
          type: integer
          jsonPath: .status.failed
          priority: 1
        - name: Rolled back
          type: integer
          jsonPath: .status.rolledBack
          priority: 1
        - name: Last error
          type: string
          jsonPath: .status.lastError
          priority: 1
      schema:
        openAPIV3Schema:
          description: "An agent release: a version of the agent for a set of devices."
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
                - version
                - artifacts
                - allowedGroups
                - targetSelector
              properties:
                version:
                  description: The agent version that the artifacts contain. A semantic version such as 1.4.0, up to 64 characters.
                  type: string
                  minLength: 1
                  maxLength: 64
                  pattern: ^(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)(?:-(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*)(?:\.(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*))*)?(?:\+[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*)?$
                artifacts:
                  description: The agent binaries. 'fleetctl artifact inspect URL' prints these entries. 1 to 16 items. Must not have two
                    artifacts with the same arch and form.
                  type: array
                  minItems: 1
                  maxItems: 16
                  x-kubernetes-validations:
                    - rule: self.all(a, self.exists_one(b, a.arch == b.arch && a.form == b.form))
                      message: must not have two artifacts with the same arch and form
                  items:
                    type: object
                    required:
                      - arch
                      - form
                      - url
                      - sha256
                      - maxBytes
                    properties:
                      arch:
                        description: The architecture that it runs on.
                        type: string
                        enum:
                          - x86_64
                          - aarch64
                      form:
                        description: The build type. A release never changes a device's build type.
                        type: string
                        enum:
                          - compiled
                          - script
                      url:
                        description: Where devices download it. Ports of other protocols, such as 6000, are refused. An https or oci URL without
                          spaces, up to 2048 characters. Must be an https or oci URL with a host, and without
                          credentials or a fragment. Must name a host, a repository, and either a tag or a digest if it
                          is an oci URL.
                        type: string
                        minLength: 1
                        maxLength: 2048
                        pattern: ^[\x{0021}-\x{007e}]+$
                        x-kubernetes-validations:
                          - rule: self.startsWith('oci://') || self.matches('^https://[^/?#@]+([/?][^#]*)?$')
                            message: must be an https or oci URL with a host, and without credentials or a fragment
                          - rule: "!self.startsWith('oci://') ||
                              self.matches(r'^oci://(?i:(?:\\[[0-9a-f:.]{2,45}\\]|(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9]\
                              )?)(?:\\.[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?)*)(?::\\d{1,5})?)/[a-z0-9]+(?:(?:\\.|__?|-+\
                              )[a-z0-9]+)*(?:\\/[a-z0-9]+(?:(?:\\.|__?|-+)[a-z0-9]+)*)*(?::\\w[\\w.-]*|@sha256:[0-9a-f]\
                              {64})$')"
                            message: must name a host, a repository, and either a tag or a digest if it is an oci URL
                      sha256:
                        description: The digest that the download must have. A SHA-256 in lower-case hexadecimal, up to 64 characters.
                        type: string
                        minLength: 1
                        maxLength: 64
                        pattern: ^[0-9a-f]{64}$
                      maxBytes:
                        description: Devices abort a download that is larger than this. From 1 to 104857600.
                        type: integer
                        format: int64
                        minimum: 1
                        maximum: 104857600
                revision:
                  description: Raise it to start the rollout over, so that failed devices try again. At least 1. Default 1.
                  type: integer
                  format: int64
                  minimum: 1
                  maximum: 9007199254740991
                  default: 1
                paused:
                  description: While true, no new upgrade starts. Default false.
                  type: boolean
                  default: false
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
                priority:
                  description: If several releases target a device, the highest priority wins. In a tie, none does. From -1000000 to
                    1000000. Default 0.
                  type: integer
                  format: int64
                  minimum: -1000000
                  maximum: 1000000
                  default: 0
                soakSeconds:
                  description: How long the canaries and the first wave must run the version without a restart. By default 600. From 0 to
                    86400.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 86400
                maxInFlight:
                  description: How many online devices may upgrade at once. By default only the waves limit that. From 1 to 4000.
                  type: integer
                  format: int64
                  minimum: 1
                  maximum: 4000
                waitForOffline:
                  description: If false, fleetctl, Helm, Flux and Argo CD do not wait for targets that are offline or on hold. By default
                    they do.
                  type: boolean
                acknowledgedHold:
                  description: Set it to status.rollout.hold.id to proceed past that hold, as 'fleetctl release proceed' does. One line of
                    text, up to 128 characters.
                  type: string
                  maxLength: 128
                  pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
            status:
              description: The observed state. Only the operator writes it.
              type: object
              required:
                - targets
                - current
                - upgrading
                - failed
                - rolledBack
                - quarantined
                - lost
                - ineligible
              properties:
                targets:
                  description: Devices for which this is the desired release.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                current:
                  description: Targets that run its version.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                upgrading:
                  description: Targets with an upgrade in progress.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                failed:
                  description: Targets where it failed before the agent was replaced.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                rolledBack:
                  description: Targets where it was started and rolled back.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                quarantined:
                  description: Targets that refuse every attempt until root repairs them.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                lost:
                  description: Targets that fell silent during an attempt.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                ineligible:
                  description: Targets without a matching artifact or capability, or with deployments that need a newer agent.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                updaterTooOld:
                  description: Ineligible targets that need a newer updater.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                updaters:
                  description: The most common updater versions among the targets. Up to 16 items.
                  type: array
                  maxItems: 16
                  items:
                    type: object
                    required:
                      - version
                      - devices
                    properties:
                      version:
                        description: A version of the updater. A semantic version such as 1.4.0, up to 64 characters.
                        type: string
                        minLength: 1
                        maxLength: 64
                        pattern: ^(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)(?:-(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*)(?:\.(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*))*)?(?:\+[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*)?$
                      devices:
                        description: Targets that run it.
                        type: integer
                        format: int64
                        minimum: 0
                        maximum: 9007199254740991
                downloadedBytes:
                  description: Bytes that the targets downloaded in their latest attempts at this version.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                lastError:
                  description: Latest error of any target, with the device's id. Text, up to 1024 characters.
                  type: string
                  maxLength: 1024
                rollout:
                  description: The canaries' progress, and what holds the release.
                  type: object
                  required:
                    - identity
                    - rule
                    - startedAt
                    - canaries
                    - canariesPassed
                  properties:
                    phase:
                      description: From Observing on, the version is stable; once Succeeded, for good. Earlier operators did not record it.
                      type: string
                      enum:
                        - Starting
                        - Canaries
                        - Waves
                        - Observing
                        - Succeeded
                    identity:
                      description: Digest of version, revision and artifact digests. A new one starts a new rollout. A SHA-256 in lower-case
                        hexadecimal, up to 64 characters.
                      type: string
                      minLength: 1
                      maxLength: 64
                      pattern: ^[0-9a-f]{64}$
                    rule:
                      description: AllAtOnce means that there are no canaries; waves still apply. Unguarded means that an operator without
                        rollouts began it.
                      type: string
                      enum:
                        - Undecided
                        - CanariesFirst
                        - AllAtOnce
                        - Unguarded
                    startedAt:
                      description: When the operator first saw this identity. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                    openedAt:
                      description: Since when devices other than canaries may upgrade. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                    canaries:
                      description: How many canaries were chosen.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    canariesPassed:
                      description: Canaries that have run the version for the whole soak.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    hold:
                      description: Why no new upgrade starts, if the release is held.
                      type: object
                      required:
                        - id
                        - reason
                        - message
                      properties:
                        id:
                          description: Copy it to spec.acknowledgedHold to let the release proceed. One line of text, up to 128 characters.
                          type: string
                          maxLength: 128
                          pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                        reason:
                          description: The reason of the Held condition. A PascalCase reason, up to 128 characters.
                          type: string
                          minLength: 1
                          maxLength: 128
                          pattern: ^[A-Z][A-Za-z0-9]*$
                        device:
                          description: The first device with this problem. A device id (lower-case letters, digits and inner hyphens), up to 63
                            characters.
                          type: string
                          minLength: 1
                          maxLength: 63
                          pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                        message:
                          description: What happened. Text, up to 1024 characters.
                          type: string
                          maxLength: 1024
                        urgentUntil:
                          description: From when the hold can wait. Absent while its devices are harmed. A UTC time such as
                            2026-01-31T12:00:00.000Z.
                          type: string
                          minLength: 1
                          maxLength: 24
                          pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                          format: date-time
                    dying:
                      description: Devices that fell silent or keep restarting since they applied the change.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    soaking:
                      description: Devices of a first wave that have yet to pass the soak.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    waves:
                      description: Absent if an operator without waves opened the rollout. Up to 16 items.
                      type: array
                      maxItems: 16
                      items:
                        type: object
                        required:
                          - cohort
                          - number
                        properties:
                          cohort:
                            description: An architecture, and for a release a build type. One line of text, up to 128 characters.
                            type: string
                            maxLength: 128
                            pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                          number:
                            description: Which wave these devices are in, from 1. At least 1.
                            type: integer
                            format: int64
                            minimum: 1
                            maximum: 9007199254740991
                          size:
                            description: How many may have the change, earlier waves included. Absent once all may. At least 1.
                            type: integer
                            format: int64
                            minimum: 1
                            maximum: 9007199254740991
                          started:
                            description: How many devices of the wave have started the change.
                            type: integer
                            format: int64
                            minimum: 0
                            maximum: 9007199254740991
                          soaking:
                            description: How many run it, and have yet to pass the soak.
                            type: integer
                            format: int64
                            minimum: 0
                            maximum: 9007199254740991
                          succeeded:
                            description: How many have succeeded.
                            type: integer
                            format: int64
                            minimum: 0
                            maximum: 9007199254740991
                    waitingFor:
                      description: What it waits for, while no device is at work. Up to 16 items.
                      type: array
                      maxItems: 16
                      items:
                        type: object
                        required:
                          - reason
                        properties:
                          reason:
                            description: One of CanariesAway, CanariesOffInWindow, FirstHealthCheck, Soak, NextWave, Window, OnHold, Deferring,
                              OffAsUsual, Offline. A PascalCase reason, up to 128 characters.
                            type: string
                            minLength: 1
                            maxLength: 128
                            pattern: ^[A-Z][A-Za-z0-9]*$
                          devices:
                            description: How many devices it applies to. At least 1.
                            type: integer
                            format: int64
                            minimum: 1
                            maximum: 9007199254740991
                          names:
                            description: "The names of the first few. Up to 3 items. Each item: a device id (lower-case letters, digits and inner
                              hyphens), up to 63 characters."
                            type: array
                            maxItems: 3
                            items:
                              type: string
                              minLength: 1
                              maxLength: 63
                              pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                          until:
                            description: When the soak or pause ends, the window opens, or a device is due back. A UTC time such as
                              2026-01-31T12:00:00.000Z.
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
                targets: 0
                current: 0
                upgrading: 0
                failed: 0
                rolledBack: 0
                quarantined: 0
                lost: 0
                ineligible: 0
                observedGeneration: 0
