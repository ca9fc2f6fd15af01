//! The `securanet` binary: command line, configuration, start and stop of a node, and the [`manual`].

mod addresses;
mod api;
mod backend;
mod blob_maintenance;
mod check;
mod cli;
mod cluster;
mod commands;
mod config;
mod contact;
mod cpu;
mod damage;
mod delivery;
mod demo;
mod digest;
mod disk;
mod dkim;
mod domain_check;
mod domain_records;
mod endpoints;
mod enrolment;
mod environment;
mod folder_names;
mod forward;
mod gateway_node;
mod init;
mod inspection;
mod listeners;
mod local_store;
mod local_submission;
mod maildir;
pub mod manual;
mod mbox;
mod node_file;
mod nodes;
mod open_files;
mod overview;
mod own_addresses;
mod owner;
mod permissions;
mod preflight;
mod probes;
mod queue;
mod readiness;
mod recover;
mod replace;
mod replicated_store;
mod report;
mod roles;
mod run;
mod secrets;
mod self_signed;
mod sending;
mod sendmail;
mod shipped;
mod shutdown;
mod source;
mod startup;
mod status;
mod store_node;
mod store_service;
mod survey;
mod survival;
mod telemetry;
mod terminal;
mod tls_report;
mod transfer;
mod transit;

use std::{
    panic::{self, PanicHookInfo},
    process::{self, ExitCode},
};

use anyhow::Context;
use clap::Parser;

use crate::{
    api::AdminApi,
    cli::{Cli, Command},
    config::Config,
    environment::Override,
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
    match command {
        Command::Run(cli::Run { target, sink }) => {
            let mut config = Config::load(&target.config)?;
            owner::become_owner(&config)?;
            run::check(&config).with_context(|| target.config.display().to_string())?;
            if let Some(sink) = sink {
                config.delivery.send_all_to(sink);
            }
            config.sendmail_socket = local_submission::socket_of(&target.config);
            run::run(config).await
        }
        Command::Init(init) => init::init(&init),
        Command::CheckConfig(target) => {
            let config = Config::load(&target.config)?;
            run::check(&config).with_context(|| target.config.display().to_string())?;
            println!("{}: configuration is valid; {} listeners", target.config.display(), config.listener.len());
            for Override { variable, key, value } in &config.overrides {
                println!("from the environment ({variable}): {key} = {value:?}");
            }
            Ok(())
        }
        Command::Demo(demo) => demo::demo(&demo).await,
        Command::CreateCluster(target) => {
            owner::become_owner(&Config::load(&target.config)?)?;
            cluster::join::create_cluster(&target.config)
        }
        Command::Join(cli::Join { token, target }) => {
            owner::become_owner(&Config::load(&target.config)?)?;
            cluster::join::join(&target.config, &token).await
        }
        Command::Node { action, target } => nodes::node(&AdminApi::of_node(&target.config)?, action).await,
        Command::Enrolment { action, target } => {
            enrolment::command::run(&AdminApi::of_node(&target.config)?, action).await
        }
        Command::Preflight { level, target } => preflight::preflight(&AdminApi::of_node(&target.config)?, level).await,
        Command::Domain { action: cli::Domain::Dns { name }, target } => {
            domain_records::print(&target.config, &name).await
        }
        Command::Domain { action: cli::Domain::Check { name, address }, target } => {
            domain_check::run(&target.config, &name, address).await
        }
        Command::Contact { action, target } => contact::run(&AdminApi::of_node(&target.config)?, action).await,
        Command::Domain { action, target } => commands::domain(&AdminApi::of_node(&target.config)?, action).await,
        Command::TlsReport { action, target } => {
            tls_report::tls_report(&AdminApi::of_node(&target.config)?, action).await
        }
        Command::Dkim { action, target } => dkim::dkim(&AdminApi::of_node(&target.config)?, action).await,
        Command::Account { action, target } => commands::account(&AdminApi::of_node(&target.config)?, action).await,
        Command::Alias { action, target } => commands::alias(&AdminApi::of_node(&target.config)?, action).await,
        Command::List { action, target } | Command::Group { action: cli::Group::Lists(action), target } => {
            commands::list(&AdminApi::of_node(&target.config)?, action).await
        }
        Command::Group { action: cli::Group::Recover(arguments), target } => {
            recover::recover(&target.config, &arguments).await
        }
        Command::Forward { action, target } => forward::forward(&AdminApi::of_node(&target.config)?, action).await,
        Command::SendAs { action, target } => sending::send_as(&AdminApi::of_node(&target.config)?, action).await,
        Command::Relay { action, target } => sending::relay(&AdminApi::of_node(&target.config)?, action).await,
        Command::Source { action, target } => source::command::run(&AdminApi::of_node(&target.config)?, action).await,
        Command::Password { action, target } => commands::password(&AdminApi::of_node(&target.config)?, action).await,
        Command::Mailbox { action, target } => commands::mailbox(&AdminApi::of_node(&target.config)?, action).await,
        Command::Policy { action, target } => commands::policy(&AdminApi::of_node(&target.config)?, action).await,
        Command::Held { action, target } => commands::held(&AdminApi::of_node(&target.config)?, action).await,
        Command::Queue { action, target } => queue::queue(&AdminApi::of_node(&target.config)?, action).await,
        Command::Trace { message_id, to, json, target } => {
            let api = AdminApi::of_node(&target.config)?;
            match to {
                None => queue::trace(&api, &message_id, json).await,
                Some(to) => queue::trace_to(&api, &message_id, &to, json).await,
            }
        }
        Command::Status { all, json, target } => status::status(&AdminApi::of_node(&target.config)?, all, json).await,
        Command::Scrub(target) => commands::scrub(&AdminApi::of_node(&target.config)?).await,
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
