import { assert, assertEquals, assertFalse, assertThrows } from "@std/assert";
import { isNewResume, knownResumes, serverSettings, serverSettingsDocument, withResumes } from "./resume_mark.ts";
import { type ServerMove, serverMove } from "./server_move.ts";

const id = (n: number) => `00000000-0000-4000-8000-${String(n).padStart(12, "0")}`;
const [A, B, C] = [id(1), id(2), id(3)];
const MOVE: ServerMove = {
  schema: 1,
  generation: 7,
  servers: ["tls://new:4222"],
  updatedAt: "2027-01-01T00:00:00.000Z",
};

Deno.test("a snapshot's own mark frees no device, even one that missed that resume", () => {
  const known = withResumes([A, B], []);
  for (const snapshot of [[], [A], [A, B]]) assertFalse(isNewResume(snapshot, known));
});

Deno.test("a resume frees a device, although the server has forgotten marks that the device knows", () => {
  const known = withResumes([A, B], []);
  for (const resumed of [[C], [A, C]]) assert(isNewResume(resumed, known));
  const later = withResumes([A, C], known);
  for (const snapshot of [[A, B], [A, C]]) assertFalse(isNewResume(snapshot, later));
});

Deno.test("a mark and a move share one document, and a mark alone is no move", () => {
  for (const settings of [{ resumes: [A] }, { move: MOVE, resumes: [] }, { move: MOVE, resumes: [A, B] }]) {
    assertEquals(serverSettings(serverSettingsDocument(settings), ""), settings);
  }
  assertEquals(serverMove(serverSettingsDocument({ move: MOVE, resumes: [A] }), ""), MOVE);
  assertThrows(() => serverMove(serverSettingsDocument({ resumes: [A] }), ""));
  assertEquals(serverSettingsDocument({ resumes: [] }), null);
});

Deno.test("the mark and a device's memory stay within their limits after any number of resumes", () => {
  let resumes: readonly string[] = [];
  let known: string[] = [];
  for (let n = 0; n < 200; n++) {
    ({ resumes } = serverSettings(serverSettingsDocument({ resumes: [...resumes, id(n)] }), ""));
    assert(isNewResume(resumes, known));
    known = knownResumes(withResumes(resumes, known), "");
    assertFalse(isNewResume(resumes, known));
  }
});
