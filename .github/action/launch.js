// The runner starts this file at the action's step, and again at the end of the job with the state of the first run.
const { spawnSync } = require("node:child_process");
const { appendFileSync } = require("node:fs");

const phase = process.env.STATE_has_started ? "clean_up" : "set_up";
if (phase === "set_up") {
  appendFileSync(process.env.GITHUB_STATE, "has_started=true\n");
}
const result = spawnSync("bash", [`${__dirname}/steps.sh`, phase], { stdio: "inherit" });
if (result.error) {
  throw result.error;
}
process.exitCode = result.status ?? 1;
