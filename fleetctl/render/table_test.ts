import { assert, assertEquals } from "@std/assert";
import { type Column, imagesCell } from "../../fleet/display/blocks.ts";
import { renderTable } from "./table.ts";
import { ansiPaint, plainPaint } from "./terminal.ts";

interface Row {
  readonly name: string;
  readonly count: number;
  readonly error: string;
}

const COLUMNS: readonly Column<Row>[] = [
  { title: "NAME", cell: ({ name }) => name },
  { title: "COUNT", align: "right", cell: ({ count }) => String(count) },
  { title: "ERROR", cuttable: true, cell: ({ error }) => ({ text: error, tone: error === "" ? undefined : "bad" }) },
];
const ROWS: readonly Row[] = [
  { name: "device-1", count: 7, error: "" },
  { name: "a", count: 1_200, error: "the candidate did not become ready within its bound" },
];

Deno.test("renderTable() aligns columns and leaves no space at the end of a line", () => {
  assertEquals(
    renderTable(COLUMNS, ROWS, { width: null, paint: plainPaint }),
    [
      "NAME      COUNT  ERROR",
      "device-1      7",
      "a          1200  the candidate did not become ready within its bound",
      "",
    ].join("\n"),
  );
});

function linesAt<T>(width: number | null, columns: readonly Column<T>[], rows: readonly T[]): string[] {
  return renderTable(columns, rows, { width, paint: plainPaint }).trimEnd().split("\n");
}

Deno.test("renderTable() wraps text between words once a row is wider than the terminal", () => {
  assertEquals(linesAt(68, COLUMNS, ROWS), linesAt(null, COLUMNS, ROWS));
  assertEquals(linesAt(67, COLUMNS, ROWS).slice(2), [
    "a          1200  the candidate did not become ready within its",
    "                 bound",
  ]);
});

Deno.test("renderTable() puts text beneath its row if its column would be too narrow", () => {
  assertEquals(linesAt(40, COLUMNS, ROWS), [
    "NAME      COUNT",
    "device-1      7",
    "a          1200",
    "  ERROR: the candidate did not become",
    "         ready within its bound",
  ]);
});

Deno.test("renderTable() leaves out empty columns first, and then the least useful", () => {
  const columns: Column<null>[] = [
    { title: "NAME", cell: () => "a" },
    { title: "LAST", optional: 2, cell: () => "b" },
    { title: "NONE", cell: () => undefined },
    { title: "BEST", optional: 1, cell: () => "c" },
    { title: "MUST", cell: () => "d" },
  ];
  assertEquals([28, 27, 21, 15].map((width) => linesAt(width, columns, [null])[0]), [
    "NAME  LAST  NONE  BEST  MUST",
    "NAME  LAST  BEST  MUST",
    "NAME  BEST  MUST",
    "NAME  MUST",
  ]);
});

Deno.test("renderTable() keeps the order and the words that scripts know in a pipe", () => {
  const columns: Column<null>[] = [
    { title: "NAME", cell: () => "a" },
    { title: "STATE", cell: () => ({ text: "Up", inPipe: "Failed" }) },
    { title: "HOST", isAlias: true, cell: () => "till" },
  ];
  assertEquals(linesAt(null, columns, [null]), ["NAME  STATE   HOST", "a     Failed  till"]);
  assertEquals(linesAt(80, columns, [null]), ["NAME  HOST  STATE", "a     till  Up"]);
});

Deno.test("renderTable() shortens images on a terminal, but keeps the part in which they differ", () => {
  const columns: Column<string>[] = [{ title: "IMAGE", cell: (image) => imagesCell([image], "") }];
  const images = ["eu.example/shop/app:1.4", "us.example/shop/app:1.4", "eu.example/lab/app:2", "eu.example/lab/db:17"];
  assertEquals(linesAt(80, columns, images).slice(1), [images[0], images[1], "lab/app:2", "db:17"]);
  assertEquals(linesAt(null, columns, images).slice(1), images);
});

Deno.test("renderTable() colours cells without moving columns", () => {
  const colored = renderTable(COLUMNS, ROWS, { width: null, paint: ansiPaint });
  assert(colored.includes("\u001b[31mthe candidate"));
  // deno-lint-ignore no-control-regex -- strips the colours
  const stripped = colored.replaceAll(/\u001b\[\d+m/g, "");
  assertEquals(stripped, renderTable(COLUMNS, ROWS, { width: null, paint: plainPaint }));
});

Deno.test("renderTable() escapes control characters", () => {
  const text = renderTable(COLUMNS, [{ name: "x", count: 0, error: "\u001b[2J" }], { width: null, paint: plainPaint });
  assertEquals(text.split("\n")[1], "x         0  \\u001b[2J");
});
