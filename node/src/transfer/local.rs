//! Import of a Maildir or an mbox file, and the choice between them and an archive.

use std::{collections::HashMap, fs, path::Path};

use anyhow::Context;
use indicatif::{ProgressBar, ProgressStyle};

use super::{
    archive, flags,
    folder_names::Allowed,
    maildir::{self, Folder},
    mbox::{self, Mbox},
    progress,
    target::{Incoming, Target},
};

/// Contained in the names of exported messages.
pub(super) const EXPORTED: &str = ".securanet";
/// A larger file is skipped. No store accepts more.
pub(super) const MESSAGE_BYTES_MAX: u64 = 1 << 30;

/// A Maildir or an mbox file, and the mailboxes for its messages.
pub(crate) struct LocalSource<'a> {
    pub(crate) path: &'a Path,
    /// The mailbox for the messages of an mbox file, or of the Maildir's top level.
    pub(crate) mailbox: &'a str,
    /// Whether the messages of a Gmail Takeout are sorted into mailboxes by their labels.
    pub(crate) by_label: bool,
}

/// Imports a Maildir, an archive or an mbox file.
pub(super) async fn import(source: &LocalSource<'_>, target: &mut Target) -> anyhow::Result<()> {
    let place = || source.path.display().to_string();
    let metadata = fs::metadata(source.path).with_context(place)?;
    if metadata.is_dir() {
        import_maildir(source, target).await
    } else if metadata.is_file() && archive::is_archive(source.path).with_context(place)? {
        archive::import(Box::new(fs::File::open(source.path)?), source.mailbox, target).await.with_context(place)
    } else {
        import_mbox(source, target).await
    }
}

async fn import_maildir(source: &LocalSource<'_>, target: &mut Target) -> anyhow::Result<()> {
    let mut folders = maildir::folders(source.path, source.mailbox)?;
    let mut allowed = Allowed::default();
    for folder in &mut folders {
        folder.mailbox = target.place(allowed.name(&folder.mailbox));
    }
    target.summary.notes.extend(allowed.notes());
    for folder in &folders {
        rename_earlier(folder, target).await?;
    }
    let failed = target.create(folders.iter().map(|folder| folder.mailbox.clone())).await?;
    folders.retain(|folder| !failed.contains(&folder.mailbox));
    target.subscribe(folders.iter().filter(|folder| folder.subscribed).map(|folder| folder.mailbox.clone())).await?;
    let mut messages = Vec::new();
    for folder in folders {
        let found = folder.messages().with_context(|| folder.path.display().to_string())?;
        messages.extend(found.into_iter().map(|message| (folder.mailbox.clone(), message)));
    }
    let bar = progress(messages.len() as u64, "importing")?;
    // Sequentially, so that UIDs follow the order of the source.
    for (mailbox, message) in messages {
        match read(&message.path) {
            Ok(Some(content)) => {
                let is_export = message.name.contains(EXPORTED);
                let flags = flags::accepted(message.flags.iter().map(String::as_str));
                let received_unix_millis = message.received_unix_millis;
                let incoming =
                    Incoming { mailbox, name: message.name, flags, received_unix_millis, content, is_export };
                target.put_file(&incoming).await?;
            }
            Ok(None) => {}
            Err(error) => target.summary.refused.push(format!("{}: {error:#}", message.path.display())),
        }
        bar.inc(1);
    }
    bar.finish_and_clear();
    Ok(())
}

/// Reads a file; none if a mail server has deleted it since it was listed.
fn read(path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    match fs::metadata(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        metadata => anyhow::ensure!(metadata?.len() <= MESSAGE_BYTES_MAX, "the message is larger than 1 GiB"),
    }
    Ok(Some(fs::read(path)?))
}

/// Gives the decoded name to a mailbox that an earlier release has imported under the name of its folder.
async fn rename_earlier(folder: &Folder, target: &mut Target) -> anyhow::Result<()> {
    let Some(earlier) = folder.earlier.as_ref().filter(|_| target.prefix().is_none()) else { return Ok(()) };
    let levels: Vec<&str> = folder.mailbox.split('/').collect();
    if levels.len() != earlier.len() {
        return Ok(());
    }
    // From the top, because child mailboxes move with their parent.
    for (depth, name) in earlier.iter().enumerate() {
        let named = [&levels[..depth], &[name.as_str()]].concat().join("/");
        let to = levels[..=depth].join("/");
        if named != to {
            target.rename(&named, &to).await?;
        }
    }
    Ok(())
}

async fn import_mbox(source: &LocalSource<'_>, target: &mut Target) -> anyhow::Result<()> {
    let mut mbox = Mbox::open(source.path)?;
    let mut sorter = Sorter { by_label: source.by_label, ..Sorter::default() };
    let mailbox = sorter.prepare(source.mailbox, target).await?;
    let mailbox = mailbox.with_context(|| format!("mailbox {} cannot be created", source.mailbox))?;
    let style = ProgressStyle::with_template("importing {bar:40} {bytes}/{total_bytes} {eta} left")?;
    let bar = ProgressBar::new(fs::metadata(source.path)?.len()).with_style(style);
    while let Some(message) = mbox.message()? {
        bar.set_position(mbox.offset());
        if message.status.is_deleted {
            target.summary.deleted += 1;
            continue;
        }
        let name = format!("message at byte {}", message.offset);
        let Some(content) = message.content else {
            target.summary.refused.push(format!("{name}: larger than 1 GiB"));
            continue;
        };
        let Some(mailbox) = sorter.mailbox(&mailbox, &message.status, target).await? else { continue };
        let flags = flags::accepted(message.status.flags.iter().map(String::as_str));
        let received_unix_millis = message.received_unix_millis;
        target.put(&Incoming { mailbox, name, flags, received_unix_millis, content, is_export: false }).await?;
    }
    bar.finish_and_clear();
    target.summary.notes.extend(sorter.allowed.notes());
    Ok(())
}

/// Chooses the mailboxes of an mbox file's messages.
#[derive(Default)]
struct Sorter {
    by_label: bool,
    allowed: Allowed,
    /// Mailboxes by given name; none if it cannot be created.
    prepared: HashMap<String, Option<String>>,
}

impl Sorter {
    async fn mailbox(
        &mut self,
        default: &str,
        status: &mbox::status::Status,
        target: &mut Target,
    ) -> anyhow::Result<Option<String>> {
        if !self.by_label || status.labels.is_empty() {
            return Ok(Some(default.to_owned()));
        }
        let place = status.place();
        let own = target.special_use(place).map(str::to_owned);
        self.prepare(&own.unwrap_or_else(|| place.trim_start_matches('\\').to_owned()), target).await
    }

    /// Creates and subscribes a mailbox when it is needed for the first time.
    async fn prepare(&mut self, name: &str, target: &mut Target) -> anyhow::Result<Option<String>> {
        if let Some(prepared) = self.prepared.get(name) {
            return Ok(prepared.clone());
        }
        let mailbox = target.place(self.allowed.name(name));
        let failed = target.create([mailbox.clone()]).await?;
        let prepared = failed.is_empty().then_some(mailbox);
        target.subscribe(prepared.clone()).await?;
        self.prepared.insert(name.to_owned(), prepared.clone());
        Ok(prepared)
    }
}
