//! Progress bars on standard error. They are hidden unless that is a terminal, and clear themselves
//! when dropped.

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use std::time::Duration;

const TICK_INTERVAL: Duration = Duration::from_millis(200);

/// A bar of `length` steps; `counter` is an indicatif template such as `{pos}/{len} records`.
pub fn bar(length: u64, counter: &str) -> ProgressBar {
    styled(ProgressBar::new(length), &format!("{{bar:30}} {counter} ({{elapsed}})"))
}

/// For work of unknown length.
pub fn spinner(counter: &str) -> ProgressBar {
    styled(ProgressBar::new_spinner(), &format!("{{spinner}} {counter} ({{elapsed}})"))
}

fn styled(bar: ProgressBar, template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the template is valid");
    let bar = bar.with_style(style).with_finish(ProgressFinish::AndClear);
    if !bar.is_hidden() {
        bar.enable_steady_tick(TICK_INTERVAL);
    }
    bar
}
