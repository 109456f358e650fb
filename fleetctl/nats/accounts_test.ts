import { assert, assertEquals } from "@std/assert";
import { type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import { streamName } from "../../contracts/subjects.ts";
import { pure } from "../../testing/pure.ts";
import { ACCOUNTS, fleetAccounts, namedUsers } from "./accounts.ts";

const accounts = fleetAccounts({ programs: [], devices: [], viewers: [{ user: "vera", password: "secret" }] });
const { imports = [], users = [] } = accounts[ACCOUNTS.viewers] ?? {};

/** A viewer's request passes only if the user may publish it and the account imports it. Each must hold by itself. */
const BARRIERS = {
  "permissions": namedUsers(users)[0]?.permissions?.publish.allow ?? [],
  "imports": imports.flatMap(({ service }) => service?.subject ?? []),
};

function reaches(subjects: readonly string[], bucket: BucketName): boolean {
  return subjects.some((subject) => subject.split(".").includes(streamName(bucket)));
}

for (const [barrier, subjects] of Object.entries(BARRIERS)) {
  pure(`a viewer's ${barrier} reach every bucket but those with secrets and logins`, () => {
    const closed = Object.values(BUCKETS).filter((bucket) => !reaches(subjects, bucket));
    assertEquals(new Set(closed), new Set([BUCKETS.secrets, BUCKETS.deviceSecrets, BUCKETS.logins]));
  });

  pure(`a viewer's ${barrier} allow no write to a key or a bucket`, () => {
    assert(subjects.length > 0);
    assertEquals(subjects.filter((subject) => /^\$KV\.|\.STREAM\.(?!INFO\.|MSG\.GET\.)/.test(subject)), []);
  });
}
