//! The command line (`securanet NOUN ACTION`): one module for each noun, with its arguments and its handler.
//!
//! A renamed command or flag keeps its old name as a hidden alias.

mod accounts;
mod backup;
mod cluster;
pub(crate) mod dispatch;
mod domains;
mod machine;
mod mail;
#[cfg(test)]
mod tests;
mod transfer;

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use self::{
    accounts::{
        account::Account, alias::Alias, contact::Contact, forward::Forward, list::List, mailbox::Mailbox, moves::Move,
        password::Password, send_as::SendAs, source::Source,
    },
    backup::Backup,
    cluster::{
        enrolment::Enrolment,
        group::Group,
        join::Join,
        node::Node,
        placement::{Placement, Shard},
    },
    domains::{dkim::Dkim, domain::Domain, tls_report::TlsReport},
    machine::{
        demo::Demo,
        init::Init,
        package::{Completions, ManPages, Sendmail},
        run::Run,
    },
    mail::{
        ban::Ban, deleted::Deleted, held::Held, policy::Policy, quarantine::Quarantine, queue::Queue, relay::Relay,
    },
    transfer::{Export, Import},
};

/// Clustered mail server: SMTP, IMAP and POP3 in front of a replicated store.
#[derive(Debug, Parser)]
#[command(name = "securanet", version = env!("SECURANET_VERSION"), about)]
pub(crate) struct Cli {
    /// The command.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The node that a command is for.
#[derive(Clone, Debug, Args)]
pub(crate) struct Target {
    /// Configuration file of the node; it gives the address of the admin API and the token. Default: node.toml in the
    /// current directory if there is one, else /etc/securanet/node.toml.
    #[arg(long, short, global = true, env = "SECURANET_CONFIG", default_value_os_t = crate::config::node_file::default())]
    #[arg(hide_default_value = true)]
    pub(crate) config: PathBuf,
}

/// All commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the node in the foreground until it gets SIGTERM or SIGINT.
    Run(Run),
    /// Write an annotated configuration file for a new node.
    Init(Init),
    /// Check the configuration file and report errors.
    CheckConfig(Target),
    /// Run a demo cluster on this machine: three stores, a gateway, a domain and two accounts.
    Demo(Demo),
    /// Create a new cluster with this store as its first node. The node must be stopped.
    #[command(alias = "found")]
    CreateCluster(Target),
    /// Join this node to a cluster with a token from `securanet node token`. The node must be stopped.
    Join(Join),
    /// Manage the nodes of the cluster.
    Node {
        /// Action on nodes.
        #[command(subcommand)]
        action: Node,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage placements: the sites at which mail is stored.
    Placement {
        /// Action on placements.
        #[command(subcommand)]
        action: Placement,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Show the shards: the Raft groups that store the accounts.
    Shard {
        /// Action on shards.
        #[command(subcommand)]
        action: Shard,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Show and cancel the moves that `account move` has requested.
    Move {
        /// Action on moves.
        #[command(subcommand)]
        action: Move,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage the secrets with which nodes join by themselves.
    Enrolment {
        /// Action on enrolment secrets.
        #[command(subcommand)]
        action: Enrolment,
        /// The store that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Check whether the cluster is ready for an upgrade; the exit status is 1 if it is not.
    Preflight {
        /// Level of the new release, from its manual. Default: the level of this program.
        #[arg(long)]
        level: Option<u32>,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage mail domains.
    Domain {
        /// Action on domains.
        #[command(subcommand)]
        action: Domain,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage the DKIM keys of a domain.
    Dkim {
        /// Action on DKIM keys.
        #[command(subcommand)]
        action: Dkim,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// List and send TLS reports to other domains (RFC 8460).
    TlsReport {
        /// Action on TLS reports.
        #[command(subcommand)]
        action: TlsReport,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage accounts.
    Account {
        /// Action on accounts.
        #[command(subcommand)]
        action: Account,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage aliases: additional addresses of an account or a distribution list.
    Alias {
        /// Action on aliases.
        #[command(subcommand)]
        action: Alias,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage the forwarding of accounts' mail to other addresses.
    Forward {
        /// Action on forwarding.
        #[command(subcommand)]
        action: Forward,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage distribution lists.
    List {
        /// Action on distribution lists.
        #[command(subcommand)]
        action: List,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Recover Raft groups that have lost the majority of their stores.
    Group {
        /// Action on Raft groups.
        #[command(subcommand)]
        action: Group,
        /// The store that recovers them.
        #[command(flatten)]
        target: Target,
    },
    /// Manage permissions to send from addresses other than the account's own.
    #[command(alias = "grant")]
    SendAs {
        /// Action on these permissions.
        #[command(subcommand)]
        action: SendAs,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage devices that may submit mail without authentication.
    Relay {
        /// Action on relay permissions.
        #[command(subcommand)]
        action: Relay,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage sources: Active Directory and LDAP servers that check passwords and provide accounts.
    Source {
        /// Action on sources.
        #[command(subcommand)]
        action: Source,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage the company address list.
    Contact {
        /// Action on contacts.
        #[command(subcommand)]
        action: Contact,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage passwords and app passwords of accounts.
    Password {
        /// Action on passwords.
        #[command(subcommand)]
        action: Password,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage the mailboxes (folders) of an account.
    Mailbox {
        /// Action on mailboxes.
        #[command(subcommand)]
        action: Mailbox,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// List, recover and purge the deleted mail of an account.
    Deleted {
        /// Action on deleted mail.
        #[command(subcommand)]
        action: Deleted,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Show and set policies of the cluster, of domains and of accounts.
    Policy {
        /// Action on policies.
        #[command(subcommand)]
        action: Policy,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage accepted mail that could not be stored in a mailbox and waits for a decision.
    Held {
        /// Action on held mail.
        #[command(subcommand)]
        action: Held,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage the queue of outbound mail.
    Queue {
        /// Action on the queue.
        #[command(subcommand)]
        action: Queue,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage messages that a filter or an attachment rule has stopped.
    Quarantine {
        /// Action on quarantined messages.
        #[command(subcommand)]
        action: Quarantine,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Manage bans of addresses and networks.
    Ban {
        /// Action on bans.
        #[command(subcommand)]
        action: Ban,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Sum up the DMARC reports in a mailbox: who sends mail with your domains in From.
    DmarcReport {
        /// The account that gets the reports (`rua` of the DMARC record).
        address: String,
        /// Its mailbox with the reports.
        #[arg(long, default_value = "INBOX")]
        mailbox: String,
        /// Only reports that arrived in so many days.
        #[arg(long, default_value_t = 30)]
        days: u32,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Show what the checks did with a message and its outbound delivery history, or with `--to` where a message was stored.
    Trace {
        /// Message-ID, with or without angle brackets, or the id that the 250 reply, logs and bounces show.
        message_id: String,
        /// Search the mailboxes that this address delivers to, instead of the outbound queue.
        #[arg(long, value_name = "ADDRESS")]
        to: Option<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Show the state of the cluster, problems first.
    Status {
        /// Show all columns; needs a wide terminal.
        #[arg(long, conflicts_with = "json")]
        all: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        /// The node that gets the request.
        #[command(flatten)]
        target: Target,
    },
    /// Set up, inspect and restore backups.
    Backup {
        /// Action on backups.
        #[command(subcommand)]
        action: Backup,
        /// The file with `[backup]`, and the node that gets a request.
        #[command(flatten)]
        target: Target,
    },
    /// Verify all stored message parts and references, and report damage. Changes nothing.
    Scrub(Target),
    /// Print digests of this store's replicas, to compare them with other stores. The node must be stopped.
    Digest {
        /// Print JSON, with a digest for each table.
        #[arg(long)]
        json: bool,
        /// The store that is read.
        #[command(flatten)]
        target: Target,
    },
    /// Import a Maildir with its subfolders, its tar archive, an mbox file, or an account of another server. Safe to repeat.
    Import(Import),
    /// Export an account to a Maildir, or as a tar archive to standard output. Safe to repeat after an interruption.
    Export(Export),
    /// Submit a message from standard input, as Postfix's sendmail does.
    Sendmail(Sendmail),
    /// Print the completions for a shell.
    Completions(Completions),
    /// Write the man pages of all commands into a directory.
    ManPages(ManPages),
}
