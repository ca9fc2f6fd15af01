//! Communication between nodes: protobuf messages, their conversions from and to the model, and connections ([`link`]).
//!
//! The envelope (group, request id, deadline, token) is protobuf, so that a relay can route requests without decoding
//! commands; the content is the model's versioned records. All data from peers is validated here, once: code behind
//! this crate gets valid values only. Errors name the invalid field.

pub mod content;
mod convert;
pub mod enrolment;
pub mod fuzz;
pub mod link;
pub mod packing;
pub mod replication;
pub mod watching;

pub use convert::{
    COMMANDS_SIZE_BYTES_MAX, WireError, answer_from_wire, answer_to_wire, execute_from_wire, execute_to_wire,
    outcome_from_wire, outcome_to_wire, query_from_wire, query_to_wire,
};

pub use securanet::store::v1 as proto;

/// Generated code. The module tree follows the protobuf packages, because their types refer to each other.
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, clippy::unwrap_used, clippy::expect_used)]
mod securanet {
    pub mod store {
        pub mod v1 {
            tonic::include_proto!("securanet.store.v1");
        }
    }
    pub mod cluster {
        pub mod v1 {
            tonic::include_proto!("securanet.cluster.v1");
        }
    }
    pub mod replication {
        pub mod v1 {
            tonic::include_proto!("securanet.replication.v1");
        }
    }
}
