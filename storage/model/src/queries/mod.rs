//! Queries that name the type of their answer.
//!
//! On the wire, a query and its answer are variants of two enums. The functions here are the one place that says which
//! belong together: each returns a [`TypedQuery`], which a client sends and which unpacks the answer.

use std::fmt;

use crate::{Answer, StoreError};

/// Defines functions that return a [`TypedQuery`]. Each row has the query, and the variants that answer it.
///
/// The module provides `wrap`, which makes `$sent` of a row's query, and `part`, which takes the module's own enum out of
/// an [`Answer`].
macro_rules! typed_queries {
    ($sent:ty; $(
        $(#[$doc:meta])*
        fn $name:ident($($argument:ident: $kind:ty),* $(,)?) -> $output:ty {
            $query:expr; $($answer:pat => $value:expr),+ $(,)?
        }
    )*) => {$(
        $(#[$doc])*
        #[must_use]
        pub fn $name($($argument: $kind),*) -> super::TypedQuery<$sent, $output> {
            let unpack = |answer| match part(answer)? {
                $($answer => Ok($value),)+
                other => Err(super::unexpected(&other)),
            };
            super::TypedQuery { query: wrap($query), unpack }
        }
    )*};
}

mod account;
mod books;
mod changes;
mod deleted;
mod directory;
mod group;
mod moves;
mod outbound;
mod placement;
mod protection;
mod queue;
mod screening;
mod source;

pub use self::{
    account::*, books::*, changes::*, deleted::*, directory::*, group::*, moves::*, outbound::*, placement::*,
    protection::*, queue::*, screening::*, source::*,
};

/// A query of the enum `Q` whose answer is a `T`.
pub struct TypedQuery<Q, T> {
    /// What is sent.
    pub query: Q,
    /// Takes the value out of the answer. Any other variant is a fault of the store: [`StoreError::Internal`].
    pub unpack: fn(Answer) -> Result<T, StoreError>,
}

impl<Q: Clone, T> Clone for TypedQuery<Q, T> {
    fn clone(&self) -> Self {
        Self { query: self.query.clone(), unpack: self.unpack }
    }
}

impl<Q: fmt::Debug, T> fmt::Debug for TypedQuery<Q, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.query.fmt(f)
    }
}

fn unexpected(answer: &dyn fmt::Debug) -> StoreError {
    StoreError::Internal(format!("unexpected reply from store: {answer:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        account::{AccountAnswer, AccountRefusal},
        directory::DirectoryAnswer,
    };

    #[test]
    fn answer_of_another_query_is_an_error() {
        let unpack = cluster().unpack;
        assert_eq!(unpack(Answer::Directory(DirectoryAnswer::Cluster(None))), Ok(None));
        for other in [Answer::Directory(DirectoryAnswer::Domain(None)), Answer::WrongGroup] {
            assert!(matches!(unpack(other), Err(StoreError::Internal(_))));
        }
    }

    #[test]
    fn refusal_of_an_account_is_a_value() {
        let refused = Answer::Account(AccountAnswer::Refused(AccountRefusal::NoMailbox));
        assert_eq!((mailboxes().unpack)(refused), Ok(Err(AccountRefusal::NoMailbox)));
    }
}
