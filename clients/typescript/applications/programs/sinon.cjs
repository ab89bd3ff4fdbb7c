const [order, nextTick] = process.argv.slice(2);
const fakesNextTick = nextTick === "fake";
const install = () => require("@sinonjs/fake-timers").install(fakesNextTick ? {} : { toNotFake: ["nextTick"] });

let clock = order === "before" && install();
const library = { ...require("fencepost"), ...require("fencepost/testing") };
clock ||= install();
require("./fake-timers.cjs")({ ...library, advance: clock.tick, fakesNextTick }).then(() => {
  clock.uninstall();
  console.log("done");
});
