//! Hooks through which tests inject faults and script responses.
//!
//! Hooks add up, and the newest one that returns something decides. They run without a lock of the store, so they may
//! panic. A hook that is to be switched off again reads a flag of its test.

use std::{ops::Range, sync::Arc};

use parking_lot::Mutex;
use securanet_gateway::store::BoxFuture;
use securanet_model::{Answer, Command, Execute, GroupId, Reply, StoreError};

use super::{Put, Queried, TestStore};

/// A step of the store at which it can fail or wait.
#[derive(Clone, Copy, Debug)]
pub enum Call<'a> {
    /// A request, before it is applied.
    Execute(&'a Execute),
    /// A query, before it is answered.
    Query(&'a Queried),
    /// A query whose answer is on its way back.
    Answer(&'a Queried),
    /// The check whether new mail is accepted. It can fail, but not wait.
    Accepting,
    /// The beginning of a new message.
    Put,
    /// Writing to a new message.
    Write {
        /// The message so far, including the piece.
        put: &'a Put,
        /// The new data.
        piece: &'a [u8],
    },
    /// The end of a new message.
    Finish,
    /// Opening a message of an account or of the outbound queue.
    Open,
    /// Reading from an open message.
    Read(&'a Range<u64>),
}

type Failure = dyn Fn(Call<'_>) -> Option<StoreError> + Send + Sync;
type Delay = dyn Fn(Call<'_>) -> Option<BoxFuture<'static, ()>> + Send + Sync;
type AnswerScript = dyn Fn(&Queried) -> Option<Answer> + Send + Sync;
type ReplyScript = dyn Fn(GroupId, &Command) -> Option<Reply> + Send + Sync;
type CommandEdit = dyn Fn(&mut Command) + Send + Sync;
type AnswerEdit = dyn Fn(&Queried, &mut Answer) + Send + Sync;

/// The hooks of one kind.
pub(super) struct Stack<F: ?Sized>(Mutex<Vec<Arc<F>>>);

impl<F: ?Sized> Default for Stack<F> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<F: ?Sized> Stack<F> {
    fn push(&self, hook: Arc<F>) {
        self.0.lock().push(hook);
    }

    pub(super) fn newest_first(&self) -> impl Iterator<Item = Arc<F>> + use<F> {
        self.0.lock().clone().into_iter().rev()
    }
}

#[derive(Default)]
pub(super) struct Hooks {
    failures: Stack<Failure>,
    delays: Stack<Delay>,
    pub(super) answers: Stack<AnswerScript>,
    pub(super) replies: Stack<ReplyScript>,
    pub(super) command_edits: Stack<CommandEdit>,
    pub(super) answer_edits: Stack<AnswerEdit>,
}

impl Hooks {
    /// Waits for the delay of a call, then returns its failure.
    pub(super) async fn pass(&self, call: Call<'_>) -> Result<(), StoreError> {
        let delay = self.delays.newest_first().find_map(|hook| hook(call));
        if let Some(delay) = delay {
            delay.await;
        }
        self.check(call)
    }

    pub(super) fn check(&self, call: Call<'_>) -> Result<(), StoreError> {
        self.failures.newest_first().find_map(|hook| hook(call)).map_or(Ok(()), Err)
    }
}

impl TestStore {
    /// Fails the calls for which the hook returns an error. A request that fails is not applied.
    pub fn fail(&self, hook: impl Fn(Call<'_>) -> Option<StoreError> + Send + Sync + 'static) {
        self.hooks.failures.push(Arc::new(hook));
    }

    /// Makes calls wait for the future that the hook returns, before they fail or take effect.
    pub fn delay(&self, hook: impl Fn(Call<'_>) -> Option<BoxFuture<'static, ()>> + Send + Sync + 'static) {
        self.hooks.delays.push(Arc::new(hook));
    }

    /// Answers queries instead of the engine, also those with which the store finds the content of a message.
    pub fn script_answers(&self, hook: impl Fn(&Queried) -> Option<Answer> + Send + Sync + 'static) {
        self.hooks.answers.push(Arc::new(hook));
    }

    /// Replies to commands instead of the engine, which applies the other commands of the request.
    pub fn script_replies(&self, hook: impl Fn(GroupId, &Command) -> Option<Reply> + Send + Sync + 'static) {
        self.hooks.replies.push(Arc::new(hook));
    }

    /// Changes commands after they were recorded and before they are applied.
    pub fn edit_commands(&self, hook: impl Fn(&mut Command) + Send + Sync + 'static) {
        self.hooks.command_edits.push(Arc::new(hook));
    }

    /// Changes answers, for example to shorten pages.
    pub fn edit_answers(&self, hook: impl Fn(&Queried, &mut Answer) + Send + Sync + 'static) {
        self.hooks.answer_edits.push(Arc::new(hook));
    }
}
