/**
 * Builds pairs of layers, before and after a typical update, from Debian's, npm's and Go's packages. The pairs are kept
 * in `.tools/image-deltas`; delete that folder to build them again.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

const DEBIAN = `
main="deb http://deb.debian.org/debian bookworm main"
security="deb http://deb.debian.org/debian-security bookworm-security main"
build() { mmdebstrap --quiet --variant=minbase --include=libssl3 bookworm "$@"; }
build old.tar "$main"
build new.tar "$main" "$security"`;

/** Each version is installed from scratch, as in a pipeline, so every file gets a new time. */
const NODE = `
build() {
  rm -rf app; mkdir app
  npm install --prefix app --ignore-scripts --no-audit --no-fund --save-exact \\
    express@4.21.2 pg@8.13.1 mqtt@5.10.3 pino@9.6.0 lodash@4.17.21 zod@3.24.1 date-fns@3.6.0 typescript@5.7.3 "$2"
  tar --sort=name --owner=0 --group=0 -cf "$1" app
}
build old.tar axios@1.7.9
build new.tar axios@1.8.4`;

const GO = `
build() {
  cat >main.go <<END
package main

import ("encoding/json"; "html/template"; "log"; "net/http"; _ "net/http/pprof"; "time")

func main() {
  page := template.Must(template.New("page").Parse("<p>{{.}}</p>"))
  http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { page.Execute(w, r.URL.Path) })
  http.HandleFunc("/time", func(w http.ResponseWriter, r *http.Request) { json.NewEncoder(w).Encode(time.Now()) })
  $2
  log.Fatal(http.ListenAndServe(":8080", nil))
}
END
  CGO_ENABLED=0 go build -trimpath -ldflags="$flags" -o server main.go
  tar --owner=0 --group=0 -cf "$1" server
}
build old.tar ''
build new.tar 'http.HandleFunc("/sum", func(w http.ResponseWriter, r *http.Request) {
    var order struct{ Price, Count int }
    if err := json.NewDecoder(r.Body).Decode(&order); err != nil { http.Error(w, err.Error(), 400); return }
    json.NewEncoder(w).Encode(order.Price * order.Count)
  })'`;

/** One file of 1 GiB, with a change in every thousandth line. It serves only to measure memory. */
const LARGE = `
build() { seq 120000000 | sed "$2" | head -c 1G >data; tar --owner=0 --group=0 -cf "$1" data; }
build old.tar ''
build new.tar '0~1000s/0/x/'`;

/** Six layers of 32 MiB, which Podman asks for at the same time. They too serve only to measure memory. */
const SIX_LAYERS = `
build() { seq 5000000 | sed "$2" | head -c 32M >$name; tar --owner=0 --group=0 -cf "$1-$name.tar" $name; }
for name in a b c d e f; do build old ''; build new '0~50s/0/x/'; done`;

/** Each script writes `old*.tar` and `new*.tar`. Go compresses its debug data, which hides what two builds share. */
const SCRIPTS = {
  "debian": DEBIAN,
  "node": NODE,
  "go": `flags="-s -w"${GO}`,
  "go-debug": `flags=${GO}`,
  "large": LARGE,
  "six-layers": SIX_LAYERS,
};

export type SampleName = keyof typeof SCRIPTS;
export const SAMPLE_NAMES = Object.keys(SCRIPTS) as SampleName[];

/** The paths of two uncompressed layers. */
export interface LayerPair {
  readonly oldTar: string;
  readonly newTar: string;
}

/** Returns a pair for each layer that the update changes. */
export async function samplePairs(name: SampleName): Promise<LayerPair[]> {
  const kept = `${REPOSITORY_ROOT}/.tools/image-deltas/${name}`;
  if (!existsSync(kept)) {
    await using folder = await tempFolder();
    const keep = 'mkdir -p "$0.part"; mv *.tar "$0.part"; mv "$0.part" "$0"';
    await runProgram("sh", ["-ec", `${SCRIPTS[name]}\n${keep}`, kept], { cwd: folder.dir });
  }
  const olds = (await readdir(kept)).filter((file) => file.startsWith("old")).sort();
  return olds.map((old) => ({ oldTar: `${kept}/${old}`, newTar: `${kept}/${old.replace("old", "new")}` }));
}
