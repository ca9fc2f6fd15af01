//! The `securanet` binary: command line, configuration, start and stop of a node, and the [`manual`].

mod api;
mod break_ins;
mod cli;
mod cluster;
mod commands;
mod config;
mod contact;
mod dkim;
mod enrolments;
mod forward;
pub mod manual;
mod nodes;
mod quarantine;
mod queue;
mod replace;
mod run;
mod sending;
mod sendmail;
mod shipped;
mod status;
mod store;
mod terminal;
mod tls_report;
mod transfer;

use std::{
    panic::{self, PanicHookInfo},
    process::{self, ExitCode},
};

use anyhow::Context;
use clap::Parser;

use crate::{
    api::AdminApi,
    cli::{
        Cli, Command,
        accounts::source::command,
        cluster::{digest, group::recover, preflight, status},
        domains::{dmarc_report, domain::records},
        machine::{demo, init, owner},
    },
    cluster::joining::join,
    config::{Config, environment::Override},
    run::{cpu, gateway::local_submission, permissions},
    sendmail::Called,
    status::domain_check,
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
    match runtime.block_on(dispatch(cli.command)) {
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

async fn dispatch(command: Command) -> anyhow::Result<()> {
    let api = |target: &cli::Target| AdminApi::of_node(&target.config);
    match command {
        Command::Run(arguments) => run_node(arguments).await,
        Command::Init(init) => init::init(&init),
        Command::CheckConfig(target) => check_config(&target.config),
        Command::Demo(demo) => demo::demo(&demo).await,
        Command::CreateCluster(target) => {
            owner::become_owner(&Config::load(&target.config)?)?;
            join::create_cluster(&target.config)
        }
        Command::Join(cli::Join { token, target }) => {
            owner::become_owner(&Config::load(&target.config)?)?;
            join::join(&target.config, &token).await
        }
        Command::Node { action, target } => nodes::node(&api(&target)?, action).await,
        Command::Enrolment { action, target } => enrolments::run(&api(&target)?, action).await,
        Command::Preflight { level, target } => preflight::preflight(&api(&target)?, level).await,
        Command::Domain { action: cli::Domain::Dns { name }, target } => records::print(&target.config, &name).await,
        Command::Domain { action: cli::Domain::Check { name, address }, target } => {
            domain_check::run(&target.config, &name, address).await
        }
        Command::Contact { action, target } => contact::run(&api(&target)?, action).await,
        Command::Domain { action, target } => commands::domain(&api(&target)?, action).await,
        Command::TlsReport { action, target } => tls_report::tls_report(&api(&target)?, action).await,
        Command::Dkim { action, target } => dkim::dkim(&api(&target)?, action).await,
        Command::Account { action, target } => commands::account(&api(&target)?, action).await,
        Command::Alias { action, target } => commands::alias(&api(&target)?, action).await,
        Command::List { action, target } | Command::Group { action: cli::Group::Lists(action), target } => {
            commands::list(&api(&target)?, action).await
        }
        Command::Group { action: cli::Group::Recover(arguments), target } => {
            recover::recover(&target.config, &arguments).await
        }
        Command::Forward { action, target } => forward::forward(&api(&target)?, action).await,
        Command::SendAs { action, target } => sending::send_as(&api(&target)?, action).await,
        Command::Relay { action, target } => sending::relay(&api(&target)?, action).await,
        Command::Source { action, target } => command::run(&api(&target)?, action).await,
        Command::Password { action, target } => commands::password(&api(&target)?, action).await,
        Command::Mailbox { action, target } => commands::mailbox(&api(&target)?, action).await,
        Command::Policy { action, target } => commands::policy(&api(&target)?, action).await,
        Command::Held { action, target } => commands::held(&api(&target)?, action).await,
        Command::Quarantine { action, target } => quarantine::run(&api(&target)?, action).await,
        Command::Ban { action, target } => break_ins::ban(&api(&target)?, action).await,
        Command::DmarcReport { address, mailbox, days, target } => {
            dmarc_report::run(api(&target)?, (&address, &mailbox), days).await
        }
        Command::Queue { action, target } => queue::queue(&api(&target)?, action).await,
        Command::Trace { message_id, to, json, target } => {
            queue::trace(&api(&target)?, &message_id, to.as_deref(), json).await
        }
        Command::Status { all, json, target } => status::status(&api(&target)?, all, json).await,
        Command::Scrub(target) => commands::scrub(&api(&target)?).await,
        Command::Digest { json, target } => digest::digest(&target.config, json),
        Command::Import(import) => transfer::import(import).await,
        Command::Export(export) => transfer::export(export).await,
        Command::Sendmail(_) => anyhow::bail!("`securanet sendmail` takes its options behind that word"),
        Command::Completions(arguments) => {
            shipped::completions(arguments.shell);
            Ok(())
        }
        Command::ManPages(arguments) => shipped::man_pages(&arguments.directory),
    }
}

async fn run_node(cli::Run { target, sink }: cli::Run) -> anyhow::Result<()> {
    let mut config = Config::load(&target.config)?;
    owner::become_owner(&config)?;
    run::check(&config).with_context(|| target.config.display().to_string())?;
    if let Some(sink) = sink {
        config.delivery.send_all_to(sink);
    }
    config.sendmail_socket = local_submission::socket_of(&target.config);
    run::run(config).await
}

fn check_config(file: &std::path::Path) -> anyhow::Result<()> {
    let config = Config::load(file)?;
    run::check(&config).with_context(|| file.display().to_string())?;
    println!("{}: configuration is valid; {} listeners", file.display(), config.listener.len());
    for Override { variable, key, value } in &config.overrides {
        println!("from the environment ({variable}): {key} = {value:?}");
    }
    Ok(())
}
