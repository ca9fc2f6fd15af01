//! An S3 bucket as the destination.
