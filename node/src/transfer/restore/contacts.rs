//! Adds the cards of a backup to an account's address books.

use std::collections::HashSet;

use anyhow::Context;
use hyper::Method;
use securanet_gateway::model::contacts::Book;
use serde_json::{Value, json};

use super::Restore;
use crate::{
    api::escape,
    transfer::cards::{BATCH_BYTES, book_path},
};

impl Restore {
    /// Creates a book if it is missing; an existing one keeps its title. Returns the names of its cards.
    pub(crate) async fn open_book(&self, book: &Book) -> anyhow::Result<HashSet<String>> {
        let api = self.target.account().api();
        let path = book_path(self.address(), &book.name);
        let books = api.rows(&format!("/v1/accounts/{}/address-books", escape(self.address()))).await?;
        let mut names = HashSet::new();
        if !books.iter().any(|row| row["name"] == book.name.as_str()) {
            let request = json!({ "title": book.title, "description": book.description });
            api.json(Method::POST, &path, Some(request)).await?;
            return Ok(names);
        }
        let mut after = String::new();
        loop {
            let page = api.rows(&format!("{path}?after={}", escape(&after))).await?;
            if page.is_empty() {
                return Ok(names);
            }
            for card in &page {
                card["name"].as_str().context("the node has listed a card without a name")?.clone_into(&mut after);
                names.insert(after.clone());
            }
        }
    }

    /// Adds the cards whose UID the book does not have, and counts those that it has under their names.
    pub(crate) async fn add_cards(&mut self, book: &str, cards: Vec<String>, present: usize) -> anyhow::Result<()> {
        self.contacts.get_or_insert_default().add(&json!({ "present": present }));
        let path = book_path(self.address(), book);
        let mut rest = cards.into_iter().peekable();
        while rest.peek().is_some() {
            let mut size_bytes = 0;
            let next = || rest.next_if(|_| size_bytes < BATCH_BYTES).inspect(|card| size_bytes += card.len());
            let batch: Value = std::iter::from_fn(next).collect();
            let stored = self.target.account().api().json(Method::POST, &path, Some(json!({ "cards": batch }))).await?;
            self.contacts.get_or_insert_default().add(&stored);
        }
        Ok(())
    }
}
