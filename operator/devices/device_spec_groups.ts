/**
 * The default source of groups: what the device's resource says.
 *
 * @module
 */
import type { GroupSource } from "./group_source.ts";

/** `Device.spec.groups`. */
export const deviceSpecGroups: GroupSource = {
  groupsOf: (device) => Promise.resolve(device.spec.groups),
  // Who asks has just read the resource.
  read() {
    return Promise.resolve(this);
  },
  run: () => Promise.resolve(),
  // A change of the resource is seen as such.
  onChange: () => () => {},
};
