# Upgrades the agent. "fleetctl release create --print" writes such a manifest, with the real artifacts, from a
# release folder. Every field: fleetctl explain release.spec
# yaml-language-server: $schema=../schemas/release.schema.json
apiVersion: fleet.nationtech.io/v1alpha1
kind: AgentRelease
metadata:
  name: edge-agent # keep the name and change the version, so that "fleetctl release undo" has one to go back to
spec:
  allowedGroups: [edge] # a device must be in one of these
  targetSelector: {} # all of them; or {matchLabels: {site: lab}}
  version: 1.5.0 # what the agent reports with --version
  soakSeconds: 600 # how long the canaries, and then the first wave, must run it before the others follow
  artifacts: # one for each architecture and build type in the fleet
    - arch: aarch64 # or x86_64
      form: compiled # or script
      url: https://artifacts.example/1.5.0/bin/aarch64/fleet-agent # or oci://
      sha256: "0000000000000000000000000000000000000000000000000000000000000000" # replace it with the file's
      maxBytes: 104857600 # the download stops past this size
