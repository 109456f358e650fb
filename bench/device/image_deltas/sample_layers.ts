/**
 * Builds pairs of layers, before and after a typical update, from the packages of Debian, npm, PyPI and Go. The pairs
 * are kept in `.tools/image-deltas`; delete that folder to build them again.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { chunkLayers } from "../../../testing/samples/bundler_chunks.ts";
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

/** A React application whose pages load on demand. One word changes, and Vite renames every script that leads to it. */
const VITE = `
npm install --ignore-scripts --no-audit --no-fund --save-exact --prefix . \\
  vite@6.3.5 react@19.1.0 react-dom@19.1.0 react-router@7.6.0 echarts@5.6.0 leaflet@1.9.4 marked@15.0.11 pdf-lib@1.17.1
echo '<div id="root"></div><script type="module" src="/main.jsx"></script>' >index.html
cat >main.jsx <<END
import React, { lazy } from "react";
import { createRoot } from "react-dom/client";
import { BrowserRouter, Route, Routes } from "react-router";
const pages = Object.entries(import.meta.glob("./pages/*.jsx"))
  .map(([path, load]) => <Route key={path} path={path.slice(8, -4)} Component={lazy(load)} />);
createRoot(document.getElementById("root")).render(<BrowserRouter><Routes>{pages}</Routes></BrowserRouter>);
END
mkdir pages
page() {
  echo "import React from 'react'; import { Link } from 'react-router'; $2
export default () => <main><Link to='/'>$3</Link><div ref={(element) => { $4 }} /></main>;" >"pages/$1.jsx"
}
page Reports "import * as echarts from 'echarts';" Reports "echarts.init(element).setOption({ series: [] })"
page Invoices "import { PDFDocument } from 'pdf-lib';" Invoices "PDFDocument.create().then((pdf) => pdf.save())"
page Shops "import L from 'leaflet'; import 'leaflet/dist/leaflet.css';" Shops "L.map(element).setView([0, 0], 2)"
build() {
  page Help "import { marked } from 'marked';" "$2" "element.innerHTML = marked('# Questions')"
  npx vite build --logLevel error --outDir html
  tar --sort=name --owner=0 --group=0 -cf "$1" html
}
build old.tar Help
build new.tar Support`;

/** As in a pipeline, pip compiles every module, and writes the time of its source into the result. */
const NUMPY = `
build() {
  rm -rf site-packages
  python3 -m pip install --quiet --only-binary=:all: --target site-packages "$2"
  tar --sort=name --owner=0 --group=0 -cf "$1" site-packages
}
build old.tar numpy==2.2.5
build new.tar numpy==2.2.6`;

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

/** A service with metrics, built with no other option than `$flags`, takes a patch release of its router. */
const GO_SERVICE = `
cat >main.go <<END
package main

import ("log"; "net/http"; "github.com/go-chi/chi/v5"; "github.com/prometheus/client_golang/prometheus/promhttp")

func main() {
  router := chi.NewRouter()
  router.Handle("/metrics", promhttp.Handler())
  router.Get("/items/{id}", func(w http.ResponseWriter, r *http.Request) { w.Write([]byte(chi.URLParam(r, "id"))) })
  log.Fatal(http.ListenAndServe(":8080", router))
}
END
go mod init service
build() {
  go get github.com/prometheus/client_golang/prometheus/promhttp@v1.22.0 "github.com/go-chi/chi/v5@$2"
  go build $flags -o server
  tar --owner=0 --group=0 -cf "$1" server
}
build old.tar v5.2.2
build new.tar v5.2.3`;

/** One file of 1 GiB, with a change in every thousandth line. It serves only to measure memory. */
const LARGE = `
build() { seq 120000000 | sed "$2" | head -c 1G >data; tar --owner=0 --group=0 -cf "$1" data; }
build old.tar ''
build new.tar '0~1000s/0/x/'`;

/** Six layers of 32 MiB, which Podman asks for at the same time. They too serve only to measure memory. */
const SIX_LAYERS = `
build() { seq 5000000 | sed "$2" | head -c 32M >$name; tar --owner=0 --group=0 -cf "$1-$name.tar" $name; }
for name in a b c d e f; do build old ''; build new '0~50s/0/x/'; done`;

/** Writes `old*.tar` and `new*.tar` into an empty folder. */
type Builder = (folder: string) => Promise<unknown>;

function script(text: string): Builder {
  return (folder) => runProgram("sh", ["-ec", text], { cwd: folder });
}

/** One folder of renamed chunks, which shows how the time grows with the number of files. */
function chunks(count: number): Builder {
  return async (folder) => {
    const [old, layer] = await chunkLayers(count);
    await Deno.writeFile(`${folder}/old.tar`, old);
    await Deno.writeFile(`${folder}/new.tar`, layer);
  };
}

/** By default Go compresses its debug data, which hides what two builds share. */
const BUILDERS = {
  "debian": script(DEBIAN),
  "node": script(NODE),
  "vite": script(VITE),
  "numpy": script(NUMPY),
  "go": script(`flags="-s -w"${GO}`),
  "go-debug": script(`flags=${GO}`),
  "go-default": script(`flags=${GO_SERVICE}`),
  "go-plain-debug": script(`flags=-ldflags=-compressdwarf=false${GO_SERVICE}`),
  "1000-chunks": chunks(1_000),
  "10000-chunks": chunks(10_000),
  "large": script(LARGE),
  "six-layers": script(SIX_LAYERS),
};

export type SampleName = keyof typeof BUILDERS;
export const SAMPLE_NAMES = Object.keys(BUILDERS) as SampleName[];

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
    await BUILDERS[name](folder.dir);
    await runProgram("sh", ["-ec", keep, kept], { cwd: folder.dir });
  }
  const olds = (await readdir(kept)).filter((file) => file.startsWith("old")).sort();
  return olds.map((old) => ({ oldTar: `${kept}/${old}`, newTar: `${kept}/${old.replace("old", "new")}` }));
}
