# Generated from contracts/ by ./dev crds. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: devices.fleet.nationtech.io
  labels:
    fleet.nationtech.io/protected: "true"
spec:
  group: fleet.nationtech.io
  scope: Namespaced
  names:
    kind: Device
    singular: device
    plural: devices
    shortNames:
      - fdev
    categories:
      - fleet
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Liveness
          type: string
          jsonPath: .status.liveness
        - name: Agent
          type: string
          jsonPath: .status.agentVersion
        - name: Release
          type: string
          jsonPath: .status.desiredRelease
        - name: State
          type: string
          jsonPath: .status.desiredReason
        - name: Groups
          type: string
          jsonPath: .spec.groups
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
        - name: Upgrade
          type: string
          jsonPath: .status.upgrade.phase
          priority: 1
        - name: Reason
          type: string
          jsonPath: .status.upgrade.reason
          priority: 1
        - name: Arch
          type: string
          jsonPath: .status.arch
          priority: 1
      schema:
        openAPIV3Schema:
          description: One machine; it appears when its agent first reports.
          type: object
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
                  maxLength: 63
                  pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
            spec:
              description: The desired state.
              type: object
              required:
                - groups
              properties:
                groups:
                  description: "The groups that authorize the device. Nothing targets a device without groups. Up to 64 items. Each item:
                    a group name (letters, digits and . _ : / -), up to 128 characters."
                  type: array
                  maxItems: 64
                  items:
                    type: string
                    minLength: 1
                    maxLength: 128
                    pattern: ^[A-Za-z0-9](?:[A-Za-z0-9._:/-]*[A-Za-z0-9])?$
                confirmedAt:
                  description: When 'fleetctl device confirm' declared that only one machine has this id. A time with its zone, such as
                    2026-01-31T12:00:00Z.
                  type: string
                  minLength: 1
                  maxLength: 35
                  pattern: ^([0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2})(?:\.[0-9]{1,9})?(?:Z|[+-](?:[01][0-9]|2[0-3]):[0-5][0-9])$
                  format: date-time
                hold:
                  description: Stops new upgrades, tasks and container changes for a while.
                  type: object
                  required:
                    - reason
                    - until
                  properties:
                    reason:
                      description: Why, for whoever wonders about this device. One line of text, up to 128 characters.
                      type: string
                      minLength: 1
                      maxLength: 128
                      pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                    until:
                      description: When the hold ends by itself, at most 90 days after it is set. A time with its zone, such as
                        2026-01-31T12:00:00Z.
                      type: string
                      minLength: 1
                      maxLength: 35
                      pattern: ^([0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2})(?:\.[0-9]{1,9})?(?:Z|[+-](?:[01][0-9]|2[0-3]):[0-5][0-9])$
                      format: date-time
                metered:
                  description: Whether the device pays for its traffic. If so, it reports every 15 minutes while nothing changes.
                  type: boolean
                retired:
                  description: Takes the device out of all its groups, whatever their source.
                  type: object
                  required:
                    - at
                  properties:
                    at:
                      description: When it was retired. A time with its zone, such as 2026-01-31T12:00:00Z.
                      type: string
                      minLength: 1
                      maxLength: 35
                      pattern: ^([0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2})(?:\.[0-9]{1,9})?(?:Z|[+-](?:[01][0-9]|2[0-3]):[0-5][0-9])$
                      format: date-time
                    reason:
                      description: Why it was retired. One line of text, up to 128 characters.
                      type: string
                      minLength: 1
                      maxLength: 128
                      pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                    replacedBy:
                      description: The device that took over its groups and labels. A device id (lower-case letters, digits and inner
                        hyphens), up to 63 characters.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                    revokedAt:
                      description: When 'fleetctl device revoke' locked it out. Setting this revokes nothing. A time with its zone, such as
                        2026-01-31T12:00:00Z.
                      type: string
                      minLength: 1
                      maxLength: 35
                      pattern: ^([0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2})(?:\.[0-9]{1,9})?(?:Z|[+-](?:[01][0-9]|2[0-3]):[0-5][0-9])$
                      format: date-time
            status:
              description: The observed state. Only the operator writes it.
              type: object
              required:
                - liveness
                - livenessSince
                - quarantined
                - failedIdentities
              properties:
                agentVersion:
                  description: The version of the running agent. A semantic version such as 1.4.0, up to 64 characters.
                  type: string
                  minLength: 1
                  maxLength: 64
                  pattern: ^(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)(?:-(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*)(?:\.(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*))*)?(?:\+[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*)?$
                agentReleaseNumber:
                  description: "Which release of Harmony Fleet the agent is from: 6 for 0.6. At least 1."
                  type: integer
                  format: int64
                  minimum: 1
                  maximum: 9007199254740991
                form:
                  description: "The agent's build type: compiled, script or source. One line of text, up to 128 characters."
                  type: string
                  maxLength: 128
                  pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                arch:
                  description: The device's architecture.
                  type: string
                  enum:
                    - x86_64
                    - aarch64
                os:
                  description: The operating system.
                  type: object
                  required:
                    - name
                    - version
                    - kernel
                  properties:
                    name:
                      description: The distribution. One line of text, up to 128 characters.
                      type: string
                      maxLength: 128
                      pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                    version:
                      description: The distribution's version. One line of text, up to 128 characters.
                      type: string
                      maxLength: 128
                      pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                    kernel:
                      description: The kernel release. One line of text, up to 128 characters.
                      type: string
                      maxLength: 128
                      pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                inventory:
                  description: What the device says about its machine. Nothing verifies it.
                  type: object
                  properties:
                    hostName:
                      description: The host name. One line of text, up to 128 characters.
                      type: string
                      maxLength: 128
                      pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                    addresses:
                      description: "The IP addresses, IPv4 first. Up to 8 items. Each item: an IP address, up to 45 characters."
                      type: array
                      maxItems: 8
                      items:
                        type: string
                        minLength: 1
                        maxLength: 45
                        pattern: ^[0-9a-f.:]+$
                    macAddresses:
                      description: "The MAC addresses of the network cards. Up to 8 items. Each item: a MAC address in lower case, up to 17
                        characters."
                      type: array
                      maxItems: 8
                      items:
                        type: string
                        minLength: 1
                        maxLength: 17
                        pattern: ^[0-9a-f]{2}(?::[0-9a-f]{2}){5}$
                    model:
                      description: The vendor and model. One line of text, up to 128 characters.
                      type: string
                      maxLength: 128
                      pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                    serialNumber:
                      description: The serial number. One line of text, up to 128 characters.
                      type: string
                      maxLength: 128
                      pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                    memoryBytes:
                      description: The memory that the kernel can use. At least 1.
                      type: integer
                      format: int64
                      minimum: 1
                      maximum: 9007199254740991
                    timeZone:
                      description: The IANA name of the time zone. A time zone such as Europe/Berlin, up to 64 characters.
                      type: string
                      minLength: 1
                      maxLength: 64
                      pattern: ^[A-Za-z][A-Za-z0-9_+/-]*$
                joined:
                  description: How the device got its key. Absent unless it joined with a token.
                  type: object
                  required:
                    - tokenId
                    - at
                  properties:
                    tokenId:
                      description: The id of the join token. A token id of 8 hexadecimal digits, up to 8 characters.
                      type: string
                      minLength: 1
                      maxLength: 8
                      pattern: ^[0-9a-f]{8}$
                    at:
                      description: When it asked to join. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                systemUpgradedAt:
                  description: When a system upgrade last succeeded on it. A UTC time such as 2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                keptPackages:
                  description: How many packages that upgrade kept back, besides phased updates. At least 1.
                  type: integer
                  format: int64
                  minimum: 1
                  maximum: 9007199254740991
                systemChangedAt:
                  description: When a system upgrade last changed its packages, even if it failed. A UTC time such as
                    2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                rebootOrderedAt:
                  description: When it last began a reboot that a task ordered. A UTC time such as 2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                updaterVersion:
                  description: The version of the updater. A semantic version such as 1.4.0, up to 64 characters.
                  type: string
                  minLength: 1
                  maxLength: 64
                  pattern: ^(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)(?:-(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*)(?:\.(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*))*)?(?:\+[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*)?$
                updaterReleaseNumber:
                  description: Which release of Harmony Fleet the updater is from. At least 1.
                  type: integer
                  format: int64
                  minimum: 1
                  maximum: 9007199254740991
                packageProblem:
                  description: Why the installed updater package has not taken over. Text, up to 1024 characters.
                  type: string
                  maxLength: 1024
                undoneSettings:
                  description: The settings that failed their trial, and were undone.
                  type: object
                  required:
                    - version
                    - verdict
                    - cause
                  properties:
                    version:
                      description: The version of the settings package. One line of text, up to 128 characters.
                      type: string
                      maxLength: 128
                      pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                    verdict:
                      description: With rejected, the device never tries the version again. With undecided, its next task does.
                      type: string
                    cause:
                      description: The check that the version failed. One line, up to 256 characters.
                      type: string
                      minLength: 1
                      maxLength: 256
                    held:
                      description: True if apt-mark holds the package, which exempts the device from the settings.
                      type: boolean
                    superseded:
                      description: True if the last task of a held device found that the repository no longer offers the version.
                      type: boolean
                settingsProblem:
                  description: Why a grant or another part of the settings is not in effect. One line, up to 256 characters.
                  type: string
                  minLength: 1
                  maxLength: 256
                upgradeTrial:
                  description: Present if the trial of system upgrades is turned on.
                  type: object
                  properties:
                    obstacle:
                      description: Why the last system upgrade ran without a trial.
                      type: object
                      required:
                        - reason
                        - detail
                      properties:
                        reason:
                          description: The kind of obstacle, such as TooLittleSpace. A PascalCase reason, up to 128 characters.
                          type: string
                          minLength: 1
                          maxLength: 128
                          pattern: ^[A-Z][A-Za-z0-9]*$
                        detail:
                          description: What the device found. One line, up to 256 characters.
                          type: string
                          minLength: 1
                          maxLength: 256
                    undone:
                      description: The package versions that the device has undone, and still lacks.
                      type: object
                      required:
                        - verdict
                        - cause
                        - count
                        - packages
                      properties:
                        verdict:
                          description: With rejected, the device holds the versions back. With undecided, its next trial tries them again.
                          type: string
                        cause:
                          description: The check that the upgrade failed. One line, up to 256 characters.
                          type: string
                          minLength: 1
                          maxLength: 256
                        count:
                          description: How many versions there are.
                          type: integer
                          format: int64
                          minimum: 0
                          maximum: 9007199254740991
                        packages:
                          description: "The first few versions, each as NAME=VERSION. Up to 24 items. Each item: one line of text, up to 128
                            characters."
                          type: array
                          maxItems: 24
                          items:
                            type: string
                            maxLength: 128
                            pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                    nextTrial:
                      description: Set if the device connects late. With long, its next trial lasts an hour. With skipped, its next upgrade
                        has none.
                      type: string
                supportProblem:
                  description: Why the agent cannot use support.json. Text, up to 1024 characters.
                  type: string
                  maxLength: 1024
                capabilities:
                  description: "What the updater supports. Up to 32 items. Each item: one line of text, up to 128 characters."
                  type: array
                  maxItems: 32
                  items:
                    type: string
                    maxLength: 128
                    pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                workloads:
                  description: The agent's support for deployments.
                  type: object
                  required:
                    - enabled
                    - schema
                  properties:
                    enabled:
                      description: Whether Podman is enabled. If not, the device runs no deployments.
                      type: boolean
                    schema:
                      description: The newest version of desired-state entries that the agent understands. At least 1.
                      type: integer
                      format: int64
                      minimum: 1
                      maximum: 9007199254740991
                    schemaInUse:
                      description: The version that the device's containers need, if the previous release does not understand it. At least 1.
                      type: integer
                      format: int64
                      minimum: 1
                      maximum: 9007199254740991
                    windows:
                      description: Whether the agent downloads before a change window, and keeps to its end.
                      type: boolean
                    allowedDevices:
                      description: "The hardware that root has granted to containers. Up to 32 items. Each item: a path below /dev, up to 128
                        characters."
                      type: array
                      maxItems: 32
                      items:
                        type: string
                        minLength: 1
                        maxLength: 128
                        pattern: ^\/dev\/[!-~]+$
                    lowestPort:
                      description: The lowest port that containers can publish. Absent if unknown.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    missingPackages:
                      description: "What the networks of deployments lack. Up to 32 items. Each item: one line of text, up to 128 characters."
                      type: array
                      maxItems: 32
                      items:
                        type: string
                        maxLength: 128
                        pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                    missingFeatures:
                      description: "The fields of a container that cannot work here: init, limits.memoryMiB, sharedNetwork. Up to 32 items.
                        Each item: one line of text, up to 128 characters."
                      type: array
                      maxItems: 32
                      items:
                        type: string
                        maxLength: 128
                        pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                binarySha256:
                  description: SHA-256 of the binary that its agent runs. A SHA-256 in lower-case hexadecimal, up to 64 characters.
                  type: string
                  minLength: 1
                  maxLength: 64
                  pattern: ^[0-9a-f]{64}$
                step:
                  description: The agent's startup step, unless it is 'ready'.
                  type: string
                  enum:
                    - lock
                    - config
                    - podman
                    - clock
                    - dns
                    - network
                    - tls
                    - nats
                    - buckets
                    - device-info
                    - updater
                    - version
                    - snapshot
                    - status
                    - ready
                blocked:
                  description: What is blocking that startup step. Text, up to 1024 characters.
                  type: string
                  maxLength: 1024
                blockedBy:
                  description: "What blocks a ready agent, such as 'podman'. Up to 32 items. Each item: one line of text, up to 128
                    characters."
                  type: array
                  maxItems: 32
                  items:
                    type: string
                    maxLength: 128
                    pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                liveness:
                  description: Whether heartbeats are arriving.
                  type: string
                  enum:
                    - Online
                    - Stale
                    - Lost
                    - Unknown
                livenessSince:
                  description: When the liveness last changed. A UTC time such as 2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                absences:
                  description: The last times that it was offline for half an hour or more, newest last. Up to 8 items.
                  type: array
                  maxItems: 8
                  items:
                    type: object
                    required:
                      - from
                      - until
                    properties:
                      from:
                        description: When it was found silent. A UTC time such as 2026-01-31T12:00:00.000Z.
                        type: string
                        minLength: 1
                        maxLength: 24
                        pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                        format: date-time
                      until:
                        description: When it was back. A UTC time such as 2026-01-31T12:00:00.000Z.
                        type: string
                        minLength: 1
                        maxLength: 24
                        pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                        format: date-time
                earlierAbsences:
                  description: The absences before those, newest last. They show its weekly hours. Up to 24 items.
                  type: array
                  maxItems: 24
                  items:
                    type: object
                    required:
                      - from
                      - until
                    properties:
                      from:
                        description: When it was found silent. A UTC time such as 2026-01-31T12:00:00.000Z.
                        type: string
                        minLength: 1
                        maxLength: 24
                        pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                        format: date-time
                      until:
                        description: When it was back. A UTC time such as 2026-01-31T12:00:00.000Z.
                        type: string
                        minLength: 1
                        maxLength: 24
                        pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                        format: date-time
                shortAbsences:
                  description: The last times that it was offline for less than half an hour, newest last. Up to 8 items.
                  type: array
                  maxItems: 8
                  items:
                    type: object
                    required:
                      - from
                      - until
                    properties:
                      from:
                        description: When it was found silent. A UTC time such as 2026-01-31T12:00:00.000Z.
                        type: string
                        minLength: 1
                        maxLength: 24
                        pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                        format: date-time
                      until:
                        description: When it was back. A UTC time such as 2026-01-31T12:00:00.000Z.
                        type: string
                        minLength: 1
                        maxLength: 24
                        pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                        format: date-time
                applications:
                  description: Present while the device is online and its applications do not run.
                  type: object
                  required:
                    - reason
                    - since
                  properties:
                    reason:
                      description: Installing, InstallOverdue, Unhealthy or PodmanUnreachable. A PascalCase reason, up to 128 characters.
                      type: string
                      minLength: 1
                      maxLength: 128
                      pattern: ^[A-Z][A-Za-z0-9]*$
                    since:
                      description: Since when the device has been installing, or down. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                lastOutage:
                  description: The last outage of its applications, without any current downtime.
                  type: object
                  required:
                    - from
                    - until
                    - periods
                    - downMs
                  properties:
                    from:
                      description: When its first period of downtime began. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                    until:
                      description: When its last period of downtime ended. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                    periods:
                      description: How many periods of downtime it had, less than 15 minutes apart. At least 1.
                      type: integer
                      format: int64
                      minimum: 1
                      maximum: 9007199254740991
                    downMs:
                      description: The total length of those periods.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                heartbeatIntervalMs:
                  description: The interval that its last heartbeat announced, if any. At least 1.
                  type: integer
                  format: int64
                  minimum: 1
                  maximum: 9007199254740991
                credentialsExpireAt:
                  description: When the first of its credentials and certificates expires. A UTC time such as 2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                fullDisks:
                  description: "Mount points with too little free space for an upgrade. Up to 16 items. Each item: one line of text, up to
                    128 characters."
                  type: array
                  maxItems: 16
                  items:
                    type: string
                    maxLength: 128
                    pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                diskNearlyFull:
                  description: Whether a disk is over 90% full. Cleared at 88%.
                  type: boolean
                diskUse:
                  description: What takes the space of that disk. Small changes are not recorded.
                  type: object
                  required:
                    - mount
                    - other
                  properties:
                    mount:
                      description: The folder whose disk was measured.
                      type: string
                      enum:
                        - /usr
                        - /var
                    podmanDisk:
                      description: Whether Podman's own file system was measured instead of that folder's.
                      type: boolean
                    inodesPct:
                      description: The share of the disk's inodes in use, in percent, if it is over 90. From 0 to 100.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 100
                    images:
                      description: Container images, in MiB.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    volumes:
                      description: Podman's volumes, in MiB.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    containers:
                      description: What containers have written outside their volumes, in MiB.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    logs:
                      description: The logs of containers and of the system, in MiB.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    agents:
                      description: The agent's binaries, in MiB.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    other:
                      description: Everything else, and whatever could not be measured, in MiB.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                memoryLow:
                  description: Whether the device stays short of memory.
                  type: boolean
                tooHot:
                  description: Whether the device stays too hot.
                  type: boolean
                clockWrong:
                  description: Whether the device's clock is too far from the server's for an upgrade.
                  type: boolean
                restartingSince:
                  description: When the agent was found to restart again and again. Cleared once it keeps running. A UTC time such as
                    2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                upgrade:
                  description: The current or last agent upgrade.
                  type: object
                  required:
                    - phase
                    - startedAt
                    - updatedAt
                  properties:
                    attemptId:
                      description: Identifies the attempt in the device's logs. A lower-case UUID, up to 36 characters.
                      type: string
                      minLength: 1
                      maxLength: 36
                      pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[1-8][0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$
                    releaseName:
                      description: The release that started it. A resource name (lower-case letters, digits, inner hyphens and dots), up to
                        253 characters.
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*$
                    releaseIdentity:
                      description: The digest of the release's version, artifact and revision. A SHA-256 in lower-case hexadecimal, up to 64
                        characters.
                      type: string
                      minLength: 1
                      maxLength: 64
                      pattern: ^[0-9a-f]{64}$
                    targetVersion:
                      description: The version to install. A semantic version such as 1.4.0, up to 64 characters.
                      type: string
                      minLength: 1
                      maxLength: 64
                      pattern: ^(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)(?:-(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*)(?:\.(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*))*)?(?:\+[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*)?$
                    artifactSha256:
                      description: The digest of the binary to install. A SHA-256 in lower-case hexadecimal, up to 64 characters.
                      type: string
                      minLength: 1
                      maxLength: 64
                      pattern: ^[0-9a-f]{64}$
                    phase:
                      description: The upgrade's current phase.
                      type: string
                      enum:
                        - preparing
                        - stopping
                        - starting
                        - complete
                        - rolling-back
                        - failed
                        - rollback-failed
                    reason:
                      description: Why it is in this phase. A PascalCase reason, up to 128 characters.
                      type: string
                      minLength: 1
                      maxLength: 128
                      pattern: ^[A-Z][A-Za-z0-9]*$
                    failureClass:
                      description: What kind of failure it was.
                      type: string
                      enum:
                        - version
                        - environment
                        - policy
                        - internal
                    error:
                      description: What went wrong. Text, up to 1024 characters.
                      type: string
                      maxLength: 1024
                    rolledBack:
                      description: Present if the device had switched to the binary, and went back.
                      type: boolean
                    downloadedBytes:
                      description: How many bytes it downloaded.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    startedAt:
                      description: When it started. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                    updatedAt:
                      description: When it last changed. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                quarantined:
                  description: Whether the device refuses every attempt until root repairs it.
                  type: boolean
                desiredRelease:
                  description: The release that the device should run. A resource name (lower-case letters, digits, inner hyphens and
                    dots), up to 253 characters.
                  type: string
                  minLength: 1
                  maxLength: 253
                  pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*$
                desiredReason:
                  description: The device's progress towards its release, or why it has none. A PascalCase reason, up to 128 characters.
                  type: string
                  minLength: 1
                  maxLength: 128
                  pattern: ^[A-Z][A-Za-z0-9]*$
                tiedReleases:
                  description: "Releases tied for the highest priority, sorted by name. 2 to 8 items. Each item: a resource name
                    (lower-case letters, digits, inner hyphens and dots), up to 253 characters."
                  type: array
                  minItems: 2
                  maxItems: 8
                  items:
                    type: string
                    minLength: 1
                    maxLength: 253
                    pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*$
                failedIdentities:
                  description: "The most recently failed release identities, newest last. Up to 8 items. Each item: a SHA-256 in
                    lower-case hexadecimal, up to 64 characters."
                  type: array
                  maxItems: 8
                  items:
                    type: string
                    minLength: 1
                    maxLength: 64
                    pattern: ^[0-9a-f]{64}$
                notRetried:
                  description: "Identities of failed binaries and downloads, newest last. They are not retried while a release has them.
                    Up to 64 items. Each item: a SHA-256 in lower-case hexadecimal, up to 64 characters."
                  type: array
                  maxItems: 64
                  items:
                    type: string
                    minLength: 1
                    maxLength: 64
                    pattern: ^[0-9a-f]{64}$
                earlierFailures:
                  description: Binaries that failed before the latest attempt, newest last. Up to 8 items.
                  type: array
                  maxItems: 8
                  items:
                    type: object
                    required:
                      - targetVersion
                      - artifactSha256
                      - updatedAt
                    properties:
                      targetVersion:
                        description: The version that failed. A semantic version such as 1.4.0, up to 64 characters.
                        type: string
                        minLength: 1
                        maxLength: 64
                        pattern: ^(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)(?:-(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*)(?:\.(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*))*)?(?:\+[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*)?$
                      artifactSha256:
                        description: The digest of its binary. A SHA-256 in lower-case hexadecimal, up to 64 characters.
                        type: string
                        minLength: 1
                        maxLength: 64
                        pattern: ^[0-9a-f]{64}$
                      releaseName:
                        description: The release that started the attempt. A resource name (lower-case letters, digits, inner hyphens and dots),
                          up to 253 characters.
                        type: string
                        minLength: 1
                        maxLength: 253
                        pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*$
                      reason:
                        description: Why it failed. A PascalCase reason, up to 128 characters.
                        type: string
                        minLength: 1
                        maxLength: 128
                        pattern: ^[A-Z][A-Za-z0-9]*$
                      error:
                        description: The start of the error message. Text, up to 1024 characters.
                        type: string
                        maxLength: 1024
                      updatedAt:
                        description: When it failed. A UTC time such as 2026-01-31T12:00:00.000Z.
                        type: string
                        minLength: 1
                        maxLength: 24
                        pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                        format: date-time
                      rolledBack:
                        description: Present if the device had switched to it, and went back.
                        type: boolean
                      blocking:
                        description: Whether this failure is why the desired release is Failed.
                        type: boolean
                goodBinaries:
                  description: "Digests of earlier binaries that ran successfully, newest last. A rollback to such a binary waits for no
                    wave. Up to 4 items. Each item: a SHA-256 in lower-case hexadecimal, up to 64 characters."
                  type: array
                  maxItems: 4
                  items:
                    type: string
                    minLength: 1
                    maxLength: 64
                    pattern: ^[0-9a-f]{64}$
                earlierAgents:
                  description: The last agents that it has left and that understand fewer fields of deployments, newest last. Up to 4
                    items.
                  type: array
                  maxItems: 4
                  items:
                    type: object
                    required:
                      - version
                      - schema
                    properties:
                      version:
                        description: The agent's version. A semantic version such as 1.4.0, up to 64 characters.
                        type: string
                        minLength: 1
                        maxLength: 64
                        pattern: ^(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)\.(?:0|[1-9][0-9]*)(?:-(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*)(?:\.(?:(?:0|[1-9][0-9]*)|[0-9]*[A-Za-z-][0-9A-Za-z-]*))*)?(?:\+[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*)?$
                      schema:
                        description: The newest version of desired-state entries that it understands. At least 1.
                        type: integer
                        format: int64
                        minimum: 1
                        maximum: 9007199254740991
                localHold:
                  description: The hold that 'fleet-updater hold' set on the device, as last reported.
                  type: object
                  required:
                    - reason
                    - until
                  properties:
                    reason:
                      description: Why, for whoever wonders about this device. One line of text, up to 128 characters.
                      type: string
                      minLength: 1
                      maxLength: 128
                      pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                    until:
                      description: When the hold ends by itself. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                metered:
                  description: Whether the agent treats its link as metered. Absent if the agent is too old, or metering is off.
                  type: boolean
                sharedIdSince:
                  description: When two machines were first seen using this id. Cleared when a person confirms one. A UTC time such as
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
                liveness: Unknown
                livenessSince: "1970-01-01T00:00:00.000Z"
                quarantined: false
                failedIdentities: []
                observedGeneration: 0
