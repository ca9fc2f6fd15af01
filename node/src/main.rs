//! The `securanet` binary: command line, configuration, start and stop of a node, and the [`manual`].

mod api;
mod backup;
mod cli;
mod cluster;
mod config;
#[cfg(test)]
mod layout_tests;
pub mod manual;
mod moment;
mod replace;
mod run;
mod sendmail;
mod status;
mod store;
mod terminal;
mod transfer;

use std::{
    panic::{self, PanicHookInfo},
    process::{self, ExitCode},
};

use clap::Parser;

use crate::{
    cli::{Cli, dispatch},
    run::{cpu, permissions},
    sendmail::Called,
};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Exit status of a process that SIGPIPE ended: 128 + 13.
const CLOSED_PIPE: i32 = 141;

/// A panic hook.
type Hook = Box<dyn Fn(&PanicHookInfo<'_>) + Send + Sync>;

fn main() -> ExitCode {
    if let Err(error) = cpu::check() {
        eprintln!("securanet: {error}");
        return ExitCode::FAILURE;
    }
    // The allocator returns and requests pages all the time. With transparent huge pages the kernel clears 2 MiB for each
    // request, which is a quarter of the CPU time of 50 KiB deliveries. The call fails only on kernels without huge pages.
    rustix::thread::disable_transparent_huge_pages(true).ok();
    permissions::restrict_new_files();
    panic::set_hook(end_quietly_on_a_closed_pipe(panic::take_hook()));
    let words = match sendmail::call(terminal::arguments().collect()) {
        Called::Done(code) => return code,
        Called::Cli(words) => words,
    };
    let cli = Cli::parse_from(words);
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("securanet: cannot start the async runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    match runtime.block_on(dispatch::dispatch(cli.command)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("securanet: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Ends the process silently when the reader of its output has closed the pipe (`securanet status | head`): printing panics
/// then, and the exit status is that of SIGPIPE.
fn end_quietly_on_a_closed_pipe(otherwise: Hook) -> Hook {
    Box::new(move |panic| {
        let message = panic.payload_as_str().unwrap_or_default();
        if message.starts_with("failed printing to std") && message.contains("Broken pipe") {
            process::exit(CLOSED_PIPE);
        }
        otherwise(panic);
    })
}
