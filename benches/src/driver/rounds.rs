//! The order of a run: A B, B A, A B and so on, with only one contender's nodes alive at a time.
//! The report is written after each turn, and a failure loses only its own samples.

use std::time::Instant;

use anyhow::{Result, ensure};

use super::plan::{Contender, Plan};
use super::suite::Suite;
use super::turn::Turn;
use crate::host;
use crate::limits::HostSpeed;
use crate::report::{markdown, write_report};
use crate::results::{Results, regression};
use crate::scenarios::Scenario;
use crate::stage::run_topics;
use crate::system_calls::SystemCalls;
use crate::systems::Place;

const PROBE_WRITES: u32 = 500;

struct Driver<'a> {
    plan: &'a Plan,
    began: Instant,
    order: Vec<&'a Contender>,
    results: Results,
}

/// # Errors
/// After the report is written, if a step failed, nothing applied, or a build lost to its baseline.
pub fn run_plan(plan: &Plan) -> Result<()> {
    let (order, results) = (plan.contenders.iter().collect(), plan.empty_results());
    let mut driver = Driver { plan, began: Instant::now(), order, results };
    driver.prepare()?;
    for round in 0..plan.rounds {
        let mut scenarios = plan.scenarios.clone();
        scenarios.retain(|it| round == 0 || !it.has_one_round || plan.suite == Suite::Against);
        driver.run_round(&scenarios)?;
    }
    while !driver.has_failed_comparison() {
        let suspected = regression::scenarios_to_repeat(&driver.results);
        if suspected.is_empty() {
            break;
        }
        eprintln!("repeating the suspected scenarios: {}", suspected.join(", "));
        driver.run_round(&plan.suite.select(&suspected)?)?;
    }
    let results = Results { is_unfinished: false, ..driver.results };
    write_report(&results, &plan.out)?;
    if !matches!(plan.suite, Suite::Single(_)) {
        let page = plan.out.join(format!("{}.html", results.name));
        println!("{}\nreport: {}", markdown(&results), page.display());
    }
    let failures = results.failures().len();
    ensure!(failures == 0, "{failures} step(s) failed; the report has all other figures");
    ensure!(results.samples().next().is_some(), "none of the scenarios applies");
    ensure!(!regression::has_loss(&results), "this build is worse than the baseline");
    Ok(())
}

impl Driver<'_> {
    /// Whatever can fail without a measurement fails before the first one.
    fn prepare(&mut self) -> Result<()> {
        let places = || self.plan.contenders.iter().map(|it| &it.place);
        let is_used =
            |place: &&Place| self.plan.scenarios.iter().any(|it| it.applies(place).is_ok());
        places().filter(is_used).try_for_each(Place::prepare)?;
        let remotes: Vec<_> = places().filter_map(|it| Some(it.remote?.address)).collect();
        if !remotes.is_empty() {
            run_topics::remove_when_interrupted(remotes)?;
            eprintln!("this run creates and removes the topics {}*", run_topics::prefix());
        }
        if self.plan.settings.counts_system_calls
            && let Err(error) = SystemCalls::count(&[std::process::id()])
        {
            let reason = format!("not counted: {error:#}");
            self.results.conditions.push(("system calls".to_owned(), reason));
        }
        write_report(&self.results, &self.plan.out)
    }

    /// The outcome of a comparison of builds is then decided.
    fn has_failed_comparison(&self) -> bool {
        self.results.compares_builds() && !self.results.failures().is_empty()
    }

    fn run_round(&mut self, scenarios: &[&'static Scenario]) -> Result<()> {
        let (plan, place) = (self.plan, &self.order[0].place);
        if plan.probes_host && !scenarios.is_empty() {
            let _bound = host::hold_cpu_latency_bound();
            plan.settings.wait_for_device(place);
            self.results.add_probe(HostSpeed::measure(place, PROBE_WRITES)?);
        }
        for contender in &self.order {
            let mut turn = Turn::new(plan, contender, self.began);
            for scenario in scenarios {
                if self.has_failed_comparison() {
                    return Ok(());
                }

                turn.measure(scenario, self.results.section_mut(scenario.name));
            }
            if let Some(backend) = turn.backend.filter(|_| contender.variant.is_empty()) {
                self.results.default_backend = backend.to_owned();
            }
            self.results.seconds = self.began.elapsed().as_secs_f64();
            write_report(&self.results, &plan.out)?;
        }
        scenarios.iter().for_each(|it| self.results.section_mut(it.name).rounds += 1);
        self.order.reverse();
        if self.results.compares_builds() {
            regression::check_completeness(&mut self.results);
        }
        Ok(())
    }
}
