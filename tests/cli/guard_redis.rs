//! The options of `fencepost guard redis`. `tests/guards/redis_commands.py` runs the script.

use crate::fencepost;

#[tokio::test]
async fn a_bad_option_prints_no_script() {
    for (option, value, reason) in [
        ("--prefix", "{shop}", "braces"),
        ("--prefix", "a\nb", "control character"),
        ("--prefix", &"a".repeat(201), "200 bytes"),
        ("--issuer", "", "1 to 80 characters"),
    ] {
        let run = fencepost(&["guard", "redis", option, value]).await;
        assert_eq!((run.code, run.stdout.as_str()), (Some(2), ""));
        run.assert_reports(option);
        run.assert_reports(reason);
    }
}
