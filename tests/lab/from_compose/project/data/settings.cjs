// Node-RED's settings, with what the flows need to reach the database and the uploads.
const files = require("node:fs");
const { Pool } = require("pg");

const version = "@VERSION@";
if (version === "broken") throw new Error("This release cannot start");

const database = new Pool({ host: "db", user: "postgres" });
database.on("error", () => {});

module.exports = {
  flowFile: "flows.json",
  httpAdminRoot: "/red",
  credentialSecret: false,
  // Nothing in the lab may ask the internet.
  externalModules: { palette: { allowInstall: false }, modules: { allowInstall: false } },
  telemetry: { enabled: false },
  functionGlobalContext: { database, files, version },
};
