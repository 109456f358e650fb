# Generated from contracts/ by ./dev crds. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: fleetdeployments.fleet.nationtech.io
  labels:
    fleet.nationtech.io/protected: "true"
spec:
  group: fleet.nationtech.io
  scope: Namespaced
  names:
    kind: FleetDeployment
    singular: fleetdeployment
    plural: fleetdeployments
    shortNames:
      - fdeploy
    categories:
      - fleet
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Gen
          type: integer
          jsonPath: .metadata.generation
        - name: State
          type: string
          jsonPath: .status.conditions[?(@.type=="Ready")].reason
        - name: Ready
          type: integer
          jsonPath: .status.ready
        - name: Targets
          type: integer
          jsonPath: .status.targets
        - name: Pending
          type: integer
          jsonPath: .status.pending
        - name: Failed
          type: integer
          jsonPath: .status.failed
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
        - name: Last error
          type: string
          jsonPath: .status.lastError
          priority: 1
      schema:
        openAPIV3Schema:
          description: A set of containers, and the devices that should run them.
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
                - allowedGroups
                - targetSelector
                - podmanV0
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
                podmanV0:
                  description: The workload, run by Podman. At most 131072 bytes as JSON.
                  type: object
                  required:
                    - containers
                  properties:
                    containers:
                      description: The containers. On each device they change together, or not at all. 1 to 64 items. Must not have two
                        containers with the same name. DependsOn must name other containers of the deployment. Ports
                        cannot be published with networkMode host or none. Secrets must not set a variable that env
                        sets. DeviceEnv must not set a variable that env sets. Aliases need sharedNetwork. SharedNetwork
                        cannot be set with networkMode. Sysctls cannot be set with networkMode host.
                      type: array
                      minItems: 1
                      maxItems: 64
                      x-kubernetes-validations:
                        - rule: self.all(a, self.exists_one(b, a.name == b.name))
                          message: must not have two containers with the same name
                        - rule: self.all(c, !has(c.dependsOn) || c.dependsOn.all(d, d.name != c.name && self.exists(o, o.name == d.name)))
                          message: dependsOn must name other containers of the deployment
                      items:
                        type: object
                        required:
                          - name
                          - image
                        x-kubernetes-validations:
                          - rule: "!has(self.ports) || size(self.ports) == 0 || !has(self.networkMode) || !(self.networkMode in ['host', 'none'])"
                            message: ports cannot be published with networkMode host or none
                          - rule: "!has(self.secrets) || !has(self.env) || self.secrets.all(s, !has(s.env) || !(s.env in self.env))"
                            message: secrets must not set a variable that env sets
                          - rule: "!has(self.deviceEnv) || !has(self.env) || self.deviceEnv.all(name, !(name in self.env))"
                            message: deviceEnv must not set a variable that env sets
                          - rule: "!has(self.aliases) || size(self.aliases) == 0 || has(self.sharedNetwork) && self.sharedNetwork"
                            message: aliases need sharedNetwork
                          - rule: "!has(self.sharedNetwork) || !self.sharedNetwork || !has(self.networkMode)"
                            message: sharedNetwork cannot be set with networkMode
                          - rule: "!has(self.sysctls) || size(self.sysctls) == 0 || !has(self.networkMode) || self.networkMode != 'host'"
                            message: sysctls cannot be set with networkMode host
                        properties:
                          name:
                            description: Unique within the deployment. Podman calls the container DEPLOYMENT.NAME. A container name (lower-case
                              letters, digits and inner hyphens), up to 63 characters.
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                          image:
                            description: The image to run. If it has both a tag and a digest, the digest decides. localhost/... is an image that is
                              already on the device. An image with its registry, such as registry.example/app:1.4, up to
                              456 characters. Must name a registry. Must have a tag or a digest.
                            type: string
                            minLength: 1
                            maxLength: 456
                            pattern: ^([a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*(?::[0-9]{1,5})?)\/[a-z0-9]+(?:(?:\.|__?|-+)[a-z0-9]+)*(?:\/[a-z0-9]+(?:(?:\.|__?|-+)[a-z0-9]+)*)*(:[A-Za-z0-9_][A-Za-z0-9_.-]{0,127})?(@sha256:[0-9a-f]{64})?$
                            x-kubernetes-validations:
                              - rule: self.matches('^(localhost/|[^/]*[.:].*/)')
                                message: must name a registry
                              - rule: self.matches(':[^/]*$')
                                message: must have a tag or a digest
                          pullPolicy:
                            description: Whether the agent pulls the image before it creates the container. Default 'missing'.
                            type: string
                            enum:
                              - missing
                              - always
                              - never
                          entrypoint:
                            description: "Overrides the image's entrypoint. 1 to 128 items. Each item: text, up to 4096 characters."
                            type: array
                            minItems: 1
                            maxItems: 128
                            items:
                              type: string
                              maxLength: 4096
                              pattern: ^[^\x{0000}]*$
                          command:
                            description: "Overrides the image's command: the entrypoint's arguments, or the program if there is no entrypoint. 1 to
                              128 items. Each item: text, up to 4096 characters."
                            type: array
                            minItems: 1
                            maxItems: 128
                            items:
                              type: string
                              maxLength: 4096
                              pattern: ^[^\x{0000}]*$
                          env:
                            description: "Environment variables that are the same on every device. Up to 128 entries. Each key: the name of an
                              environment variable, up to 256 characters. Each value: text, up to 8192 characters."
                            type: object
                            maxProperties: 128
                            x-kubernetes-validations:
                              - rule: self.all(key, size(key) <= 256 && key.matches(r'^[A-Za-z_][A-Za-z0-9_.-]*$'))
                                message: each key must be the name of an environment variable, of at most 256 characters
                            additionalProperties:
                              type: string
                              maxLength: 8192
                              pattern: ^[^\x{0000}]*$
                          ports:
                            description: Ports to publish on the device. Up to 64 items.
                            type: array
                            maxItems: 64
                            items:
                              type: object
                              required:
                                - containerPort
                                - hostPort
                              properties:
                                containerPort:
                                  description: The port in the container. From 1 to 65535.
                                  type: integer
                                  format: int64
                                  minimum: 1
                                  maximum: 65535
                                hostPort:
                                  description: The port on the device. It must be unique in the deployment for its address and protocol. From 1 to 65535.
                                  type: integer
                                  format: int64
                                  minimum: 1
                                  maximum: 65535
                                protocol:
                                  description: The transport protocol. Default tcp.
                                  type: string
                                  enum:
                                    - tcp
                                    - udp
                                    - sctp
                                hostIp:
                                  description: The device's address to listen on. Defaults to all, which conflicts with the same port on any other
                                    address. An IP address, up to 45 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 45
                                  pattern: ^[0-9A-Fa-f.:]+$
                          volumes:
                            description: What to mount, each at its own target. Up to 64 items. Source must be an absolute path for type bind, and a
                              volume name for type named. Can have uid and gid only with type named. Can have checkout
                              only with type named. Can have file only with checkout.
                            type: array
                            maxItems: 64
                            x-kubernetes-list-type: map
                            x-kubernetes-list-map-keys:
                              - target
                            items:
                              type: object
                              required:
                                - type
                                - source
                                - target
                              x-kubernetes-validations:
                                - rule: (self.type == 'bind') == self.source.startsWith('/')
                                  message: source must be an absolute path for type bind, and a volume name for type named
                                - rule: self.type != 'bind' || !has(self.uid) && !has(self.gid)
                                  message: can have uid and gid only with type named
                                - rule: self.type != 'bind' || !has(self.checkout)
                                  message: can have checkout only with type named
                                - rule: "!has(self.file) || has(self.checkout)"
                                  message: can have file only with checkout
                              properties:
                                type:
                                  description: "'bind' mounts an existing path of the device. A 'named' volume is created on demand, and never removed."
                                  type: string
                                  enum:
                                    - bind
                                    - named
                                source:
                                  description: The path on the device, or the volume's name. A path or a volume name, up to 1024 characters. Must not
                                    contain . or .. segments.
                                  type: string
                                  minLength: 1
                                  maxLength: 1024
                                  x-kubernetes-validations:
                                    - rule: "!self.matches('/[.][.]?(/|$)')"
                                      message: must not contain . or .. segments
                                  pattern: ^\/[^\x{0000}-\x{001f}\x{007f}:,]*$|^[A-Za-z0-9][A-Za-z0-9_.-]*$
                                target:
                                  description: The path in the container. An absolute path without colons, commas and control characters, up to 1024
                                    characters. Must not contain . or .. segments.
                                  type: string
                                  minLength: 1
                                  maxLength: 1024
                                  pattern: ^\/[^\x{0000}-\x{001f}\x{007f}:,]*$
                                  x-kubernetes-validations:
                                    - rule: "!self.matches('/[.][.]?(/|$)')"
                                      message: must not contain . or .. segments
                                readOnly:
                                  description: Whether to mount it read-only. Default false.
                                  type: boolean
                                uid:
                                  description: The owner of a named volume's root, of its checkout, and of the folders in it that lead to 'files'.
                                    Defaults to the image's. From 0 to 65535.
                                  type: integer
                                  format: int64
                                  minimum: 0
                                  maximum: 65535
                                gid:
                                  description: The group of those folders. Default 0 if there is a uid. From 0 to 65535.
                                  type: integer
                                  format: int64
                                  minimum: 0
                                  maximum: 65535
                                checkout:
                                  description: Files to write into a named volume, which then hides the image's files. Programs may replace them. All
                                    mounts of the volume in a deployment need the same checkout, file, uid and gid.
                                  type: object
                                  properties:
                                    files:
                                      description: The files. They belong to the volume's owner. Up to 128 items. Must have exactly one of content, base64 and
                                        gzip.
                                      type: array
                                      maxItems: 128
                                      x-kubernetes-list-type: map
                                      x-kubernetes-list-map-keys:
                                        - target
                                      items:
                                        type: object
                                        required:
                                          - target
                                        x-kubernetes-validations:
                                          - rule: "has(self.gzip) ? !has(self.content) && !has(self.base64) : has(self.content) != has(self.base64)"
                                            message: must have exactly one of content, base64 and gzip
                                        properties:
                                          target:
                                            description: The file's path in the volume, whose root is /. An absolute path without a final slash, . or .. segments,
                                              colons and commas, up to 1024 characters.
                                            type: string
                                            minLength: 1
                                            maxLength: 1024
                                            pattern: ^(?:\/\.*[^\x{0000}-\x{001f}\x{007f}:,/.][^\x{0000}-\x{001f}\x{007f}:,/]*)+$
                                          content:
                                            description: The content, as text. Text, up to 122880 characters.
                                            type: string
                                            maxLength: 122880
                                          base64:
                                            description: The content, if it is not text. Base64 on one line, up to 122880 characters. Must have a length that is a
                                              multiple of 4.
                                            type: string
                                            minLength: 1
                                            maxLength: 122880
                                            pattern: ^[A-Za-z0-9+/]+={0,2}$
                                            x-kubernetes-validations:
                                              - rule: size(self) % 4 == 0
                                                message: must have a length that is a multiple of 4
                                          gzip:
                                            description: The content, compressed with gzip, in base64. It may expand to 511999 bytes. Base64 on one line, up to
                                              122880 characters.
                                            type: string
                                            minLength: 1
                                            maxLength: 122880
                                            pattern: ^[A-Za-z0-9+/]+={0,2}$
                                          mode:
                                            description: The permissions. Default '0644'. An octal mode in quotes, such as "0644", up to 4 characters.
                                            type: string
                                            minLength: 1
                                            maxLength: 4
                                            pattern: ^[01]?[0-7]{3}$
                                    packedFiles:
                                      description: More files, packed like a container's 'packedFiles'. Base64 on one line, up to 122880 characters. Must have
                                        a length that is a multiple of 4.
                                      type: string
                                      minLength: 1
                                      maxLength: 122880
                                      pattern: ^[A-Za-z0-9+/]+={0,2}$
                                      x-kubernetes-validations:
                                        - rule: size(self) % 4 == 0
                                          message: must have a length that is a multiple of 4
                                file:
                                  description: Mounts only this file of the checkout, such as /acme.json. Programs can write to it, but cannot replace it.
                                    A slash and a file's name, without colons and commas, up to 1024 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 1024
                                  pattern: ^\/\.*[^\x{0000}-\x{001f}\x{007f}:,/.][^\x{0000}-\x{001f}\x{007f}:,/]*$
                          user:
                            description: The user to run as, by name or number. Defaults to the image's. A user or user:group, up to 65 characters.
                            type: string
                            minLength: 1
                            maxLength: 65
                            pattern: ^[A-Za-z0-9_][A-Za-z0-9_.-]*(?::[A-Za-z0-9_][A-Za-z0-9_.-]*)?$
                          networkMode:
                            description: The container's network, if it has no sharedNetwork. Default 'private', unless Podman is configured
                              otherwise on the device.
                            type: string
                            enum:
                              - host
                              - bridge
                              - none
                              - private
                          restartPolicy:
                            description: When Podman restarts it after it exits. Default 'always', the only policy that survives a reboot without
                              the agent.
                            type: string
                            enum:
                              - "no"
                              - on-failure
                              - always
                              - unless-stopped
                          stopTimeoutSeconds:
                            description: The time from the stop signal to SIGKILL. Default 10. Along a chain of dependsOn, the timeouts above 30 may
                              add up to 600. From 0 to 600.
                            type: integer
                            format: int64
                            minimum: 0
                            maximum: 600
                          labels:
                            description: "Labels of the container in Podman. Up to 64 entries. Each key: a label key such as site or
                              example.com/site, up to 317 characters. Each value: a label value (letters, digits and
                              inner . _ -), up to 63 characters. Must not have a key prefix longer than 253 characters.
                              Must not have a key that begins with fleet.nationtech.io/."
                            type: object
                            maxProperties: 64
                            x-kubernetes-validations:
                              - rule: self.all(key, size(key) <= 317 &&
                                  key.matches(r'^(?:[a-z0-9](?:[a-z0-9.-]*[a-z0-9])?\/)?[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$'))
                                message: each key must be a label key such as site or example.com/site, of at most 317 characters
                              - rule: self.all(key, key.indexOf('/') <= 253)
                                message: must not have a key prefix longer than 253 characters
                              - rule: self.all(key, !key.startsWith('fleet.nationtech.io/'))
                                message: must not have a key that begins with fleet.nationtech.io/
                            additionalProperties:
                              type: string
                              maxLength: 63
                              pattern: ^(?:[A-Za-z0-9](?:[A-Za-z0-9._-]*[A-Za-z0-9])?)?$
                          limits:
                            description: Resource limits. By default, only processes are limited.
                            type: object
                            properties:
                              memoryMiB:
                                description: Memory in MiB. The kernel kills a container that uses more. From 8 to 1048576.
                                type: integer
                                format: int64
                                minimum: 8
                                maximum: 1048576
                              cpuPercent:
                                description: CPU time, in percent of one CPU. From 1 to 25600.
                                type: integer
                                format: int64
                                minimum: 1
                                maximum: 25600
                              processes:
                                description: Processes and threads together, or 0 for no limit. Defaults to Podman's limit, normally 2,048. From 0 to
                                  4194304.
                                type: integer
                                format: int64
                                minimum: 0
                                maximum: 4194304
                          healthCheck:
                            description: Must pass before the container counts as running. The image's own check is ignored.
                            type: object
                            required:
                              - command
                            properties:
                              command:
                                description: "A program in the container, and its arguments. The exit code 0 means healthy. 1 to 128 items. Each item:
                                  text, up to 4096 characters."
                                type: array
                                minItems: 1
                                maxItems: 128
                                items:
                                  type: string
                                  maxLength: 4096
                                  pattern: ^[^\x{0000}]*$
                              intervalSeconds:
                                description: Time between checks. Default 30. From 1 to 300.
                                type: integer
                                format: int64
                                minimum: 1
                                maximum: 300
                              timeoutSeconds:
                                description: A check that takes longer fails. Default 30. From 1 to 120.
                                type: integer
                                format: int64
                                minimum: 1
                                maximum: 120
                              retries:
                                description: Failures in a row that make it unhealthy. Default 3. From 1 to 10.
                                type: integer
                                format: int64
                                minimum: 1
                                maximum: 10
                              startPeriodSeconds:
                                description: For how long after the start failures do not count. Default 0, but they never count in the first interval.
                                  From 0 to 1800.
                                type: integer
                                format: int64
                                minimum: 0
                                maximum: 1800
                              restart:
                                description: Whether the agent restarts the container while it is unhealthy. Default false.
                                type: boolean
                          secrets:
                            description: Secrets set with 'fleetctl secret set', or created on the device with 'podman secret create'. Up to 64
                              items. Must not have env together with target, mode, uid or gid.
                            type: array
                            maxItems: 64
                            items:
                              type: object
                              required:
                                - name
                              x-kubernetes-validations:
                                - rule: "!has(self.env) || !has(self.target) && !has(self.mode) && !has(self.uid) && !has(self.gid)"
                                  message: must not have env together with target, mode, uid or gid
                              properties:
                                name:
                                  description: The secret's name in the fleet, or else in Podman. The name of a secret (letters, digits and . _ -), up to
                                    63 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 63
                                  pattern: ^[A-Za-z0-9][A-Za-z0-9_.-]*$
                                env:
                                  description: The environment variable that receives it. By default it is mounted at '/run/secrets/NAME'. The name of an
                                    environment variable, up to 256 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 256
                                  pattern: ^[A-Za-z_][A-Za-z0-9_.-]*$
                                target:
                                  description: The path to mount it at instead. An absolute path without a final slash, . or .. segments, colons and
                                    commas, up to 1024 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 1024
                                  pattern: ^(?:\/\.*[^\x{0000}-\x{001f}\x{007f}:,/.][^\x{0000}-\x{001f}\x{007f}:,/]*)+$
                                mode:
                                  description: The permissions. Default '0444'. An octal mode in quotes, such as "0644", up to 4 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 4
                                  pattern: ^[01]?[0-7]{3}$
                                uid:
                                  description: The owner in the container. Default 0. From 0 to 65535.
                                  type: integer
                                  format: int64
                                  minimum: 0
                                  maximum: 65535
                                gid:
                                  description: The group in the container. Default 0. From 0 to 65535.
                                  type: integer
                                  format: int64
                                  minimum: 0
                                  maximum: 65535
                          sharedNetwork:
                            description: Whether it joins the deployment's own network, where containers find each other by name. Default false.
                            type: boolean
                          aliases:
                            description: "Additional names of the container in the deployment's network, besides its name and hostname. Up to 16
                              items. Each item: a host name (letters, digits, _ and inner . -), up to 253 characters."
                            type: array
                            maxItems: 16
                            items:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^\w(?:[\w-]*\w)?(?:\.\w(?:[\w-]*\w)?)*$
                          hostname:
                            description: Its own host name, which is also a name in the deployment's network. By default, the agent derives one from
                              the device's id, and keeps it through changes. Copying a device's disk copies these host
                              names too. A host name (letters, digits, _ and inner . -), up to 64 characters.
                            type: string
                            minLength: 1
                            maxLength: 64
                            pattern: ^\w(?:[\w-]*\w)?(?:\.\w(?:[\w-]*\w)?)*$
                          extraHosts:
                            description: Lines for its /etc/hosts. Up to 32 items.
                            type: array
                            maxItems: 32
                            items:
                              type: object
                              required:
                                - name
                                - address
                              properties:
                                name:
                                  description: The name to resolve. A host name (letters, digits, _ and inner . -), up to 253 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 253
                                  pattern: ^\w(?:[\w-]*\w)?(?:\.\w(?:[\w-]*\w)?)*$
                                address:
                                  description: An IP address, or 'host-gateway' for the device. An IP address or host-gateway, up to 45 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 45
                                  pattern: ^(?:[0-9A-Fa-f.:]+|host-gateway)$
                          dependsOn:
                            description: The containers that it waits for before it starts. They must not form a cycle. Up to 16 items.
                            type: array
                            maxItems: 16
                            x-kubernetes-list-type: map
                            x-kubernetes-list-map-keys:
                              - name
                            items:
                              type: object
                              required:
                                - name
                              properties:
                                name:
                                  description: Another container of the deployment. A container name (lower-case letters, digits and inner hyphens), up to
                                    63 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 63
                                  pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                                condition:
                                  description: What to wait for. Default 'started'. For 'healthy', the other container needs a healthCheck. For
                                    'completed', which is an exit with code 0, it needs the restartPolicy 'no' or
                                    'on-failure'.
                                  type: string
                                  enum:
                                    - started
                                    - healthy
                                    - completed
                          files:
                            description: Configuration files, each mounted at its own target. Up to 128 items. Must have exactly one of content,
                              base64 and gzip.
                            type: array
                            maxItems: 128
                            x-kubernetes-list-type: map
                            x-kubernetes-list-map-keys:
                              - target
                            items:
                              type: object
                              required:
                                - target
                              x-kubernetes-validations:
                                - rule: "has(self.gzip) ? !has(self.content) && !has(self.base64) : has(self.content) != has(self.base64)"
                                  message: must have exactly one of content, base64 and gzip
                              properties:
                                target:
                                  description: The file's path in the container. It may lie inside a volume. An absolute path without a final slash, . or
                                    .. segments, colons and commas, up to 1024 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 1024
                                  pattern: ^(?:\/\.*[^\x{0000}-\x{001f}\x{007f}:,/.][^\x{0000}-\x{001f}\x{007f}:,/]*)+$
                                content:
                                  description: The content, as text. An empty file gets one line break. Text, up to 122880 characters.
                                  type: string
                                  maxLength: 122880
                                base64:
                                  description: The content, if it is not text. Base64 on one line, up to 122880 characters. Must have a length that is a
                                    multiple of 4.
                                  type: string
                                  minLength: 1
                                  maxLength: 122880
                                  pattern: ^[A-Za-z0-9+/]+={0,2}$
                                  x-kubernetes-validations:
                                    - rule: size(self) % 4 == 0
                                      message: must have a length that is a multiple of 4
                                gzip:
                                  description: The content, compressed with gzip, in base64. It may expand to 511999 bytes. Base64 on one line, up to
                                    122880 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 122880
                                  pattern: ^[A-Za-z0-9+/]+={0,2}$
                                mode:
                                  description: The permissions. Default '0644'. An octal mode in quotes, such as "0644", up to 4 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 4
                                  pattern: ^[01]?[0-7]{3}$
                                uid:
                                  description: The owner in the container. Default 0. From 0 to 65535.
                                  type: integer
                                  format: int64
                                  minimum: 0
                                  maximum: 65535
                                gid:
                                  description: The group in the container. Default 0. From 0 to 65535.
                                  type: integer
                                  format: int64
                                  minimum: 0
                                  maximum: 65535
                          packedFiles:
                            description: "Files that would not fit otherwise: a list like 'files' without 'gzip', as JSON of up to 1 MiB, compressed
                              with gzip, in base64. Base64 on one line, up to 122880 characters. Must have a length that
                              is a multiple of 4."
                            type: string
                            minLength: 1
                            maxLength: 122880
                            pattern: ^[A-Za-z0-9+/]+={0,2}$
                            x-kubernetes-validations:
                              - rule: size(self) % 4 == 0
                                message: must have a length that is a multiple of 4
                          devices:
                            description: Hardware that root has granted at installation. Up to 32 items.
                            type: array
                            maxItems: 32
                            items:
                              type: object
                              required:
                                - source
                              properties:
                                source:
                                  description: A device node, a link to one, or a folder of them. A path under /dev without a final slash, . or ..
                                    segments and commas, up to 1024 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 1024
                                  pattern: ^\/dev(?:\/\.*[^\x{0000}-\x{001f}\x{007f},/.][^\x{0000}-\x{001f}\x{007f},/]*)+$
                                target:
                                  description: The path in the container. Defaults to the source. An absolute path without a final slash, . or .. segments
                                    and commas, up to 1024 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 1024
                                  pattern: ^(?:\/\.*[^\x{0000}-\x{001f}\x{007f},/.][^\x{0000}-\x{001f}\x{007f},/]*)+$
                          deviceEnv:
                            description: "Environment variables whose values differ by device. Up to 32 entries. Each key: the name of an
                              environment variable, up to 256 characters."
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                              - rule: self.all(key, size(key) <= 256 && key.matches(r'^[A-Za-z_][A-Za-z0-9_.-]*$'))
                                message: each key must be the name of an environment variable, of at most 256 characters
                            additionalProperties:
                              type: object
                              required:
                                - from
                              x-kubernetes-validations:
                                - rule: "self.from == 'label' ? has(self.label) : !has(self.label) && !has(self.default)"
                                  message: "must have label with from: label, and neither label nor default with from: id"
                              properties:
                                from:
                                  description: Whether the value is the device's id, or one of its labels.
                                  type: string
                                  enum:
                                    - id
                                    - label
                                label:
                                  description: The label's key. A label key such as site or example.com/site, up to 317 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 317
                                  pattern: ^(?:[a-z0-9](?:[a-z0-9.-]*[a-z0-9])?\/)?[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$
                                default:
                                  description: The value on a device without that label. One line of text, up to 128 characters.
                                  type: string
                                  maxLength: 128
                                  pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                          capabilities:
                            description: Linux capabilities, named without CAP_. With SYS_PTRACE and a bind of /proc, a container can read the
                              device's key.
                            type: object
                            properties:
                              add:
                                description: "Capabilities to add to Podman's defaults: any except SYS_ADMIN. Up to 40 items. Each item: a capability
                                  such as NET_ADMIN, up to 32 characters."
                                type: array
                                maxItems: 40
                                items:
                                  description: A capability. A capability such as NET_ADMIN, up to 32 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 32
                                  enum:
                                    - AUDIT_CONTROL
                                    - AUDIT_READ
                                    - AUDIT_WRITE
                                    - BLOCK_SUSPEND
                                    - BPF
                                    - CHECKPOINT_RESTORE
                                    - CHOWN
                                    - DAC_OVERRIDE
                                    - DAC_READ_SEARCH
                                    - FOWNER
                                    - FSETID
                                    - IPC_LOCK
                                    - IPC_OWNER
                                    - KILL
                                    - LEASE
                                    - LINUX_IMMUTABLE
                                    - MAC_ADMIN
                                    - MAC_OVERRIDE
                                    - MKNOD
                                    - NET_ADMIN
                                    - NET_BIND_SERVICE
                                    - NET_BROADCAST
                                    - NET_RAW
                                    - PERFMON
                                    - SETFCAP
                                    - SETGID
                                    - SETPCAP
                                    - SETUID
                                    - SYSLOG
                                    - SYS_BOOT
                                    - SYS_CHROOT
                                    - SYS_MODULE
                                    - SYS_NICE
                                    - SYS_PACCT
                                    - SYS_PTRACE
                                    - SYS_RAWIO
                                    - SYS_RESOURCE
                                    - SYS_TIME
                                    - SYS_TTY_CONFIG
                                    - WAKE_ALARM
                              drop:
                                description: "Capabilities to remove from Podman's defaults, or ALL. Up to 42 items. Each item: a capability such as
                                  NET_ADMIN, up to 32 characters."
                                type: array
                                maxItems: 42
                                items:
                                  description: A capability. A capability such as NET_ADMIN, up to 32 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 32
                                  enum:
                                    - AUDIT_CONTROL
                                    - AUDIT_READ
                                    - AUDIT_WRITE
                                    - BLOCK_SUSPEND
                                    - BPF
                                    - CHECKPOINT_RESTORE
                                    - CHOWN
                                    - DAC_OVERRIDE
                                    - DAC_READ_SEARCH
                                    - FOWNER
                                    - FSETID
                                    - IPC_LOCK
                                    - IPC_OWNER
                                    - KILL
                                    - LEASE
                                    - LINUX_IMMUTABLE
                                    - MAC_ADMIN
                                    - MAC_OVERRIDE
                                    - MKNOD
                                    - NET_ADMIN
                                    - NET_BIND_SERVICE
                                    - NET_BROADCAST
                                    - NET_RAW
                                    - PERFMON
                                    - SETFCAP
                                    - SETGID
                                    - SETPCAP
                                    - SETUID
                                    - SYSLOG
                                    - SYS_BOOT
                                    - SYS_CHROOT
                                    - SYS_MODULE
                                    - SYS_NICE
                                    - SYS_PACCT
                                    - SYS_PTRACE
                                    - SYS_RAWIO
                                    - SYS_RESOURCE
                                    - SYS_TIME
                                    - SYS_TTY_CONFIG
                                    - WAKE_ALARM
                                    - SYS_ADMIN
                                    - ALL
                          sysctls:
                            description: "Kernel settings of the container's own network. Up to 32 entries. Each key: a sysctl that begins with
                              net., up to 128 characters. Each value: one line of text, up to 128 characters."
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                              - rule: self.all(key, size(key) <= 128 && key.matches(r'^net(?:\.[\w-]+)+$'))
                                message: each key must be a sysctl that begins with net., of at most 128 characters
                            additionalProperties:
                              type: string
                              maxLength: 128
                              pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                          tmpfs:
                            description: Folders in memory, each at its own target. Up to 32 items.
                            type: array
                            maxItems: 32
                            x-kubernetes-list-type: map
                            x-kubernetes-list-map-keys:
                              - target
                            items:
                              type: object
                              required:
                                - target
                              properties:
                                target:
                                  description: The path in the container. An absolute path without a final slash, . or .. segments, colons and commas, up
                                    to 1024 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 1024
                                  pattern: ^(?:\/\.*[^\x{0000}-\x{001f}\x{007f}:,/.][^\x{0000}-\x{001f}\x{007f}:,/]*)+$
                                sizeMiB:
                                  description: The most that it holds, in MiB. Defaults to half of the device's memory. From 1 to 1048576.
                                  type: integer
                                  format: int64
                                  minimum: 1
                                  maximum: 1048576
                                mode:
                                  description: The permissions of its root. Defaults to those in the image. An octal mode in quotes, such as "0644", up to
                                    4 characters.
                                  type: string
                                  minLength: 1
                                  maxLength: 4
                                  pattern: ^[01]?[0-7]{3}$
                          shmSizeMiB:
                            description: The size of /dev/shm, in MiB. Default 64. From 1 to 1048576.
                            type: integer
                            format: int64
                            minimum: 1
                            maximum: 1048576
                          readOnlyRoot:
                            description: Whether the image's files are read-only. Default false. If true, 'files' are read-only too, and cannot be
                              executed.
                            type: boolean
                          noNewPrivileges:
                            description: Whether setuid programs are kept from gaining privileges. Default false.
                            type: boolean
                          ulimits:
                            description: Resource limits of its processes. Up to 16 items. Soft must not exceed hard.
                            type: array
                            maxItems: 16
                            x-kubernetes-list-type: map
                            x-kubernetes-list-map-keys:
                              - name
                            items:
                              type: object
                              required:
                                - name
                                - soft
                                - hard
                              x-kubernetes-validations:
                                - rule: self.soft <= self.hard
                                  message: soft must not exceed hard
                              properties:
                                name:
                                  description: The resource.
                                  type: string
                                  enum:
                                    - as
                                    - core
                                    - cpu
                                    - data
                                    - fsize
                                    - locks
                                    - memlock
                                    - msgqueue
                                    - nice
                                    - nofile
                                    - nproc
                                    - rss
                                    - rtprio
                                    - rttime
                                    - sigpending
                                    - stack
                                soft:
                                  description: The limit in force.
                                  type: integer
                                  format: int64
                                  minimum: 0
                                  maximum: 9007199254740991
                                hard:
                                  description: How far the program may raise it. At most the hard limit of Podman's user.
                                  type: integer
                                  format: int64
                                  minimum: 0
                                  maximum: 9007199254740991
                          workingDir:
                            description: The folder that it starts in. Defaults to the image's. An absolute path without colons, commas and control
                              characters, up to 1024 characters. Must not contain . or .. segments.
                            type: string
                            minLength: 1
                            maxLength: 1024
                            pattern: ^\/[^\x{0000}-\x{001f}\x{007f}:,]*$
                            x-kubernetes-validations:
                              - rule: "!self.matches('/[.][.]?(/|$)')"
                                message: must not contain . or .. segments
                          stopSignal:
                            description: The signal that stops it. Defaults to the image's, or SIGTERM.
                            type: string
                            enum:
                              - SIGHUP
                              - SIGINT
                              - SIGQUIT
                              - SIGKILL
                              - SIGUSR1
                              - SIGUSR2
                              - SIGTERM
                              - SIGWINCH
                              - SIGPWR
                              - SIGRTMIN+3
                          init:
                            description: Whether a small first process runs the command, passes signals on to it, and reaps orphaned processes.
                              Default false. The device needs the package catatonit.
                            type: boolean
                revision:
                  description: Raise it to start the rollout over. By default 1. At least 1.
                  type: integer
                  format: int64
                  minimum: 1
                  maximum: 9007199254740991
                paused:
                  description: While true, no more devices get the workload.
                  type: boolean
                soakSeconds:
                  description: How long the canaries and the first wave must run the workload without a restart. By default 90. From 0 to
                    86400.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 86400
                maxInFlight:
                  description: How many online devices may change at once. By default only the waves limit that. From 1 to 4000.
                  type: integer
                  format: int64
                  minimum: 1
                  maximum: 4000
                rollBack:
                  description: Whether a device rolls back a workload that keeps crashing. By default it does, unless a volume is writable
                    and has no 'file'.
                  type: boolean
                waitForOffline:
                  description: If false, fleetctl, Helm, Flux and Argo CD do not wait for targets that are offline or on hold. By default
                    they do.
                  type: boolean
                window:
                  description: The hours in which a device may start a change. By default, at any time. End must differ from start.
                  type: object
                  required:
                    - start
                    - end
                  x-kubernetes-validations:
                    - rule: self.start != self.end
                      message: end must differ from start
                  properties:
                    days:
                      description: The days on which the window opens. By default every day. 1 to 7 items.
                      type: array
                      minItems: 1
                      maxItems: 7
                      items:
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
                    start:
                      description: When it opens, such as 02:00. A time of day such as 02:30, up to 16 characters.
                      type: string
                      minLength: 1
                      maxLength: 16
                      pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                    end:
                      description: When it closes, at the latest 24:00. A time before the start is on the next day. A time of day such as
                        02:30, up to 16 characters.
                      type: string
                      minLength: 1
                      maxLength: 16
                      pattern: ^(([01][0-9]|2[0-3]):[0-5][0-9]|24:00)$
                    timeZone:
                      description: An IANA name such as Europe/Berlin. By default each device's own. A time zone such as Europe/Berlin, up to
                        64 characters.
                      type: string
                      minLength: 1
                      maxLength: 64
                      pattern: ^[A-Za-z][A-Za-z0-9_+/-]*$
                skipWindowFor:
                  description: The digest of one workload that does not wait for the window, as 'fleetctl deployment skip-window' sets it.
                    One line of text, up to 128 characters.
                  type: string
                  maxLength: 128
                  pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                skipWindowForValuesBefore:
                  description: Secrets and labels that were edited up to this time do not wait for the window. 'skip-window' sets it too.
                    A UTC time such as 2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                acknowledgedHold:
                  description: Set it to status.rollout.hold.id to proceed past that hold, as 'fleetctl deployment proceed' does. The id
                    in the Stalled condition, such as removal-7, confirms a pending removal of its containers. One line
                    of text, up to 128 characters.
                  type: string
                  maxLength: 128
                  pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
            status:
              description: The observed state. Only the operator writes it.
              type: object
              required:
                - targets
                - ready
                - failed
                - pending
              properties:
                targets:
                  description: Devices that it is placed on.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                ready:
                  description: Targets that report 'ready' for this workload and revision.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                failed:
                  description: Targets that report 'failed' for this workload and revision.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                pending:
                  description: "All other targets: waiting for their wave, in progress, or yet to report."
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                waiting:
                  description: Pending targets that have not been given this workload yet.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                unhealthy:
                  description: Online targets whose containers do not run or fail their checks, whichever workload they have.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                failedReruns:
                  description: Targets on which a previous job has failed to run again after a rollback.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 9007199254740991
                savedEdits:
                  description: The local edits that changes have lately displaced from the targets' checkouts.
                  type: object
                  required:
                    - devices
                    - lastDevice
                    - lastAt
                  properties:
                    devices:
                      description: Targets that saved an edit in the four days up to 'lastAt'.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    lastDevice:
                      description: The target that saved the latest edit. A device id (lower-case letters, digits and inner hyphens), up to 63
                        characters.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                    lastAt:
                      description: When that target saved it. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                kills:
                  description: The containers that were lately killed at a stop timeout which has not been raised since.
                  type: object
                  required:
                    - devices
                    - lastDevice
                    - lastAt
                  properties:
                    devices:
                      description: Targets that killed a container in the week up to 'lastAt'.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    lastDevice:
                      description: The target of the latest kill. A device id (lower-case letters, digits and inner hyphens), up to 63
                        characters.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                    lastAt:
                      description: When that kill was. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                cutAtShutdown:
                  description: The targets whose updater is too old to give a container its stop timeout at a shutdown.
                  type: object
                  required:
                    - devices
                    - firstDevice
                  properties:
                    devices:
                      description: How many they are.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    firstDevice:
                      description: The first of them by name. A device id (lower-case letters, digits and inner hyphens), up to 63 characters.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                outageSince:
                  description: Since when enough targets have been unhealthy to count as an outage. A UTC time such as
                    2026-01-31T12:00:00.000Z.
                  type: string
                  minLength: 1
                  maxLength: 24
                  pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                  format: date-time
                lastOutage:
                  description: Its last outage, without any current downtime.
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
                hasRun:
                  description: Whether a workload has ever been stable, or ready on a device an hour after its rollout began.
                  type: boolean
                lastError:
                  description: Latest error of any target, with the device's id. Text, up to 1024 characters.
                  type: string
                  maxLength: 1024
                lastFailure:
                  description: Where that error happened.
                  type: object
                  required:
                    - device
                  properties:
                    device:
                      description: The device's id. A device id (lower-case letters, digits and inner hyphens), up to 63 characters.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                    serving:
                      description: Which workload serves there. It is 'restored' after a rollback.
                      type: string
                      enum:
                        - desired
                        - previous
                        - restored
                        - none
                rollout:
                  description: The rollout's progress, and what holds it.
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
                workloadGeneration:
                  description: The generation that brought this workload and revision. At least 1.
                  type: integer
                  format: int64
                  minimum: 1
                  maximum: 9007199254740991
                lastGoodGeneration:
                  description: The generation of the last stable workload. New devices run that workload until their wave starts. At least
                    1.
                  type: integer
                  format: int64
                  minimum: 1
                  maximum: 9007199254740991
                changedImages:
                  description: "The images that the previous stable workload lacks. Absent if it lacks all or none. Up to 64 items. Each
                    item: an image, up to 456 characters."
                  type: array
                  maxItems: 64
                  items:
                    type: string
                    minLength: 1
                    maxLength: 456
                    pattern: ^[!-~]+$
                valueChange:
                  description: The secret or label that is being rolled out, until it is stable.
                  type: object
                  required:
                    - type
                    - name
                  properties:
                    type:
                      description: What has changed.
                      type: string
                      enum:
                        - secret
                        - label
                    name:
                      description: The secret's name, or the label's key. A name, up to 317 characters.
                      type: string
                      minLength: 1
                      maxLength: 317
                    group:
                      description: "The group whose secret it is. A group name (letters, digits and . _ : / -), up to 128 characters."
                      type: string
                      minLength: 1
                      maxLength: 128
                      pattern: ^[A-Za-z0-9](?:[A-Za-z0-9._:/-]*[A-Za-z0-9])?$
                    device:
                      description: The device whose secret or label it is. A device id (lower-case letters, digits and inner hyphens), up to
                        63 characters.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                    action:
                      description: Absent for a new value. Devices lose a removed secret, and a restored one is back at an earlier value.
                      type: string
                      enum:
                        - removed
                        - restored
                secretProblems:
                  description: Why targets may not have the secrets that you expect. Up to 8 items.
                  type: array
                  maxItems: 8
                  items:
                    type: object
                    required:
                      - reason
                      - secret
                      - devices
                    properties:
                      reason:
                        description: AgentTooOld, GroupsOverlap or NotSet. A PascalCase reason, up to 128 characters.
                        type: string
                        minLength: 1
                        maxLength: 128
                        pattern: ^[A-Z][A-Za-z0-9]*$
                      secret:
                        description: The secret's name. The name of a secret (letters, digits and . _ -), up to 63 characters.
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[A-Za-z0-9][A-Za-z0-9_.-]*$
                      devices:
                        description: How many targets have this problem. At least 1.
                        type: integer
                        format: int64
                        minimum: 1
                        maximum: 9007199254740991
                window:
                  description: The targets that wait for their change window.
                  type: object
                  required:
                    - waiting
                    - downloaded
                    - openings
                  properties:
                    waiting:
                      description: Targets that may apply the change only in their window. At least 1.
                      type: integer
                      format: int64
                      minimum: 1
                      maximum: 9007199254740991
                    downloaded:
                      description: Waiting targets that have downloaded the images.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    openings:
                      description: The present or next window of the first few time zones, soonest first. Up to 5 items.
                      type: array
                      maxItems: 5
                      items:
                        type: object
                        required:
                          - timeZone
                          - devices
                          - opensAt
                          - closesAt
                        properties:
                          timeZone:
                            description: The time zone. One line of text, up to 128 characters.
                            type: string
                            maxLength: 128
                            pattern: ^[^\x{0000}-\x{001f}\x{007f}]*$
                          devices:
                            description: The number of waiting devices in this time zone. At least 1.
                            type: integer
                            format: int64
                            minimum: 1
                            maximum: 9007199254740991
                          opensAt:
                            description: When the window opens. A UTC time such as 2026-01-31T12:00:00.000Z.
                            type: string
                            minLength: 1
                            maxLength: 24
                            pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                            format: date-time
                          closesAt:
                            description: When the window closes. A UTC time such as 2026-01-31T12:00:00.000Z.
                            type: string
                            minLength: 1
                            maxLength: 24
                            pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                            format: date-time
                    absent:
                      description: Waiting devices that were offline throughout their last window.
                      type: object
                      required:
                        - devices
                        - names
                      properties:
                        devices:
                          description: The number of these devices. At least 1.
                          type: integer
                          format: int64
                          minimum: 1
                          maximum: 9007199254740991
                        names:
                          description: "The names of the first few devices. Up to 5 items. Each item: a device id (lower-case letters, digits and
                            inner hyphens), up to 63 characters."
                          type: array
                          maxItems: 5
                          items:
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                    noTimeZone:
                      description: Waiting devices whose time zone is unknown. They never change.
                      type: object
                      required:
                        - devices
                        - names
                      properties:
                        devices:
                          description: The number of these devices. At least 1.
                          type: integer
                          format: int64
                          minimum: 1
                          maximum: 9007199254740991
                        names:
                          description: "The names of the first few devices. Up to 5 items. Each item: a device id (lower-case letters, digits and
                            inner hyphens), up to 63 characters."
                          type: array
                          maxItems: 5
                          items:
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                    downloadFailed:
                      description: Waiting devices that could not download an image.
                      type: object
                      required:
                        - devices
                        - names
                      properties:
                        devices:
                          description: The number of these devices. At least 1.
                          type: integer
                          format: int64
                          minimum: 1
                          maximum: 9007199254740991
                        names:
                          description: "The names of the first few devices. Up to 5 items. Each item: a device id (lower-case letters, digits and
                            inner hyphens), up to 63 characters."
                          type: array
                          maxItems: 5
                          items:
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$
                    downloadError:
                      description: The error of the first device in downloadFailed. Text, up to 1024 characters.
                      type: string
                      maxLength: 1024
                placement:
                  description: The groups and labels by which devices were last added and removed.
                  type: object
                  required:
                    - allowedGroups
                    - generation
                  properties:
                    allowedGroups:
                      description: "As in the spec. Up to 64 items. Each item: a group name (letters, digits and . _ : / -), up to 128
                        characters."
                      type: array
                      maxItems: 64
                      items:
                        type: string
                        minLength: 1
                        maxLength: 128
                        pattern: ^[A-Za-z0-9](?:[A-Za-z0-9._:/-]*[A-Za-z0-9])?$
                    matchLabels:
                      description: "As in the spec's targetSelector. Up to 64 entries. Each key: a label key such as site or example.com/site,
                        up to 317 characters. Each value: a label value (letters, digits and inner . _ -), up to 63
                        characters. Must not have a key prefix longer than 253 characters."
                      type: object
                      maxProperties: 64
                      x-kubernetes-validations:
                        - rule: self.all(key, size(key) <= 317 &&
                            key.matches(r'^(?:[a-z0-9](?:[a-z0-9.-]*[a-z0-9])?\/)?[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$'))
                          message: each key must be a label key such as site or example.com/site, of at most 317 characters
                        - rule: self.all(key, key.indexOf('/') <= 253)
                          message: must not have a key prefix longer than 253 characters
                      additionalProperties:
                        type: string
                        maxLength: 63
                        pattern: ^(?:[A-Za-z0-9](?:[A-Za-z0-9._-]*[A-Za-z0-9])?)?$
                    generation:
                      description: The last generation that had these groups and labels. At least 1.
                      type: integer
                      format: int64
                      minimum: 1
                      maximum: 9007199254740991
                retained:
                  description: The devices that keep it for now, because its spec is not accepted or an edit of its targets looks like a
                    typo.
                  type: object
                  required:
                    - devices
                    - generation
                  properties:
                    devices:
                      description: The number of these devices.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 9007199254740991
                    generation:
                      description: Set spec.acknowledgedHold to 'removal-' and this number to remove them now, as 'fleetctl deployment
                        proceed' does. At least 1.
                      type: integer
                      format: int64
                      minimum: 1
                      maximum: 9007199254740991
                    removeAt:
                      description: When they remove it. Absent while the spec is not accepted. A UTC time such as 2026-01-31T12:00:00.000Z.
                      type: string
                      minLength: 1
                      maxLength: 24
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}Z$
                      format: date-time
                    placementDigest:
                      description: Identifies the groups and labels of the edit that waits. A SHA-256 in lower-case hexadecimal, up to 64
                        characters.
                      type: string
                      minLength: 1
                      maxLength: 64
                      pattern: ^[0-9a-f]{64}$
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
                ready: 0
                failed: 0
                pending: 0
                observedGeneration: 0
