//! `nodesensors -i` and `-n`: reads sensors repeatedly.

use std::time::{Duration, Instant};

use clap::{Arg, ArgMatches, Command, value_parser};

use super::args_from;
use crate::commands::hardware::{self, SensorQuery};
use crate::context::clock::Clock;
use crate::context::{Context, Failure};
use crate::polling::pause;

const INTERVAL: &str = "interval";
const READINGS: &str = "numreadings";

pub(super) fn with_options(sensors: Command) -> Command {
    let interval = Arg::new(INTERVAL)
        .short('i')
        .long(INTERVAL)
        .value_name("SECONDS")
        .value_parser(seconds)
        .help("Repeat the reading at this interval [default with -n: 1]");
    let readings = Arg::new(READINGS)
        .short('n')
        .long(READINGS)
        .value_name("N")
        .value_parser(value_parser!(u64))
        .help("Stop after N readings");
    sensors.args([interval, readings])
}

fn seconds(text: &str) -> Result<Duration, &'static str> {
    text.parse()
        .ok()
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
        .ok_or("expected a number of seconds")
}

/// Prints the readings. The exit code is that of the first one that failed.
pub(super) fn run(cx: &mut Context<'_, '_>, words: &ArgMatches) -> Result<u8, Failure> {
    // As in Confluent, zero is the same as no value.
    let interval = words.get_one::<Duration>(INTERVAL).copied().filter(|interval| !interval.is_zero());
    let readings = words.get_one::<u64>(READINGS).copied().filter(|readings| *readings > 0);
    if interval.is_none() && readings.is_none() {
        return hardware::sensors(cx, args_from(words)?);
    }

    let Some(mut query) = SensorQuery::allow(cx, args_from(words)?)? else { return Ok(0) };
    let has_milliseconds = interval.is_some() && words.get_flag("csv");
    let time_format = if has_milliseconds { "%Y-%m-%dT%H:%M:%S%.3f" } else { "%Y-%m-%dT%H:%M:%S" };

    let mut exit_code = 0;
    for number in 1.. {
        let began = Instant::now();
        let clock = Clock::new();
        let time = clock.format(clock.now_ms(), time_format);
        let code = query.read_and_print(cx, Some(&time))?;
        if exit_code == 0 {
            exit_code = code;
        }
        if Some(number) == readings {
            break;
        }
        pause(interval.unwrap_or(Duration::from_secs(1)).saturating_sub(began.elapsed()))?;
    }
    Ok(exit_code)
}
