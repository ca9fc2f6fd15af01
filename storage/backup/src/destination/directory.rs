//! A directory as the destination, usually on a file server.
