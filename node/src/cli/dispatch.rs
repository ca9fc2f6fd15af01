//! Calls the handler of a command.

use super::{
    Command, Target,
    accounts::{account, alias, contact, forward, list, mailbox, moves, password, send_as, source},
    backup,
    cluster::{digest, enrolment, group, join, node, placement, preflight, scrub, status},
    domains::{dkim, dmarc_report, domain, tls_report},
    machine::{demo, init, package, run},
    mail::{ban, deleted, held, policy, quarantine, queue, relay},
    transfer,
};
use crate::api::AdminApi;

/// Runs a command.
pub(crate) async fn dispatch(command: Command) -> anyhow::Result<()> {
    let api = |target: &Target| AdminApi::of_node(&target.config);
    match command {
        Command::Run(arguments) => run::run_node(arguments).await,
        Command::Init(init) => init::init(&init),
        Command::CheckConfig(target) => run::check_config(&target.config),
        Command::Demo(demo) => demo::demo(&demo).await,
        Command::CreateCluster(target) => join::create_cluster(&target.config),
        Command::Join(arguments) => join::join(arguments).await,
        Command::Node { action, target } => node::node(&api(&target)?, action).await,
        Command::Placement { action, target } => placement::placement(&api(&target)?, action).await,
        Command::Shard { action, target } => placement::shard(&api(&target)?, action).await,
        Command::Move { action, target } => moves::run(&api(&target)?, action).await,
        Command::Enrolment { action, target } => enrolment::run(&api(&target)?, action).await,
        Command::Preflight { level, target } => preflight::preflight(&api(&target)?, level).await,

        Command::Contact { action, target } => contact::run(&api(&target)?, action).await,
        Command::Domain { action, target } => domain::domain(&target.config, action).await,
        Command::TlsReport { action, target } => tls_report::tls_report(&api(&target)?, action).await,
        Command::Dkim { action, target } => dkim::dkim(&api(&target)?, action).await,
        Command::Account { action, target } => account::account(&api(&target)?, action).await,
        Command::Alias { action, target } => alias::alias(&api(&target)?, action).await,
        Command::List { action, target } => list::list(&api(&target)?, action).await,
        Command::Group { action, target } => group::group(&target.config, action).await,
        Command::Forward { action, target } => forward::forward(&api(&target)?, action).await,
        Command::SendAs { action, target } => send_as::send_as(&api(&target)?, action).await,
        Command::Relay { action, target } => relay::relay(&api(&target)?, action).await,
        Command::Source { action, target } => source::run(&api(&target)?, action).await,
        Command::Password { action, target } => password::password(&api(&target)?, action).await,
        Command::Mailbox { action, target } => mailbox::mailbox(&api(&target)?, action).await,
        Command::Deleted { action, target } => deleted::run(&api(&target)?, action).await,
        Command::Policy { action, target } => policy::policy(&api(&target)?, action).await,
        Command::Held { action, target } => held::held(&api(&target)?, action).await,
        Command::Quarantine { action, target } => quarantine::run(&api(&target)?, action).await,
        Command::Ban { action, target } => ban::ban(&api(&target)?, action).await,
        Command::DmarcReport { address, mailbox, days, target } => {
            dmarc_report::run(api(&target)?, &address, &mailbox, days).await
        }
        Command::Queue { action, target } => queue::queue(&api(&target)?, action).await,
        Command::Trace { message_id, to, json, target } => {
            queue::trace(&api(&target)?, &message_id, to.as_deref(), json).await
        }
        Command::Status { all, json, target } => status::status(&api(&target)?, all, json).await,
        Command::Backup { action, target } => Box::pin(backup::backup(&target.config, action)).await,
        Command::Scrub(target) => scrub::scrub(&api(&target)?).await,
        Command::Digest { json, target } => digest::digest(&target.config, json),
        Command::Import(import) => transfer::import(import).await,
        Command::Export(export) => transfer::export(export).await,
        Command::Sendmail(_) => anyhow::bail!("`securanet sendmail` takes its options behind that word"),
        Command::Completions(arguments) => {
            package::completions(arguments.shell);
            Ok(())
        }
        Command::ManPages(arguments) => package::man_pages(&arguments.directory),
    }
}
