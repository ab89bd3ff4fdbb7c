const [order, nextTick] = process.argv.slice(2);
const fakesNextTick = nextTick === "fake";
const options = { fake: {}, real: { toNotFake: ["nextTick"] }, advancing: { shouldAdvanceTime: true } }[nextTick];
const install = () => require("@sinonjs/fake-timers").install(options);

let clock = order === "before" && install();
const library = { ...require("fencepost"), ...require("fencepost/testing") };
clock ||= install();
require("./fake-timers.cjs")({ ...library, advance: clock.tick, fakesNextTick }).then(() => {
  clock.uninstall();
  console.log("done");
});
