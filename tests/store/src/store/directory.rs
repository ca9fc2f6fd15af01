//! Short forms of the commands with which tests create domains and accounts.

use securanet_gateway::store::client::AccountLocation;
use securanet_model::{
    AccountId, Address, Command, DomainName, Epoch, GroupId, Reply, TenantId,
    account::{AccountCommand, AccountReply},
    directory::{Account, AccountStatus, DirectoryCommand, DirectoryReply, Quota, Verifiers},
    moves::{DirectoryStep, MoveCommand, MoveReply, Ticket},
    policy::Scope,
};

use super::TestStore;

impl TestStore {
    /// Applies a command to the directory group; panics if it is refused.
    pub fn change_directory(&self, command: DirectoryCommand) -> DirectoryReply {
        match self.apply(GroupId::DIRECTORY, vec![Command::Directory(command)]).remove(0) {
            Reply::Directory(DirectoryReply::Refused(refusal)) => panic!("the directory refuses: {refusal}"),
            Reply::Directory(reply) => reply,
            other => panic!("unexpected reply: {other:?}"),
        }
    }

    /// Applies a command to an account in its shard; panics if it is refused.
    pub fn change_account(&self, place: AccountLocation, command: AccountCommand) -> AccountReply {
        match self.apply(place.group, vec![Command::Account(place.account, command)]).remove(0) {
            Reply::Account(AccountReply::Refused(refusal)) => panic!("the shard refuses: {refusal}"),
            Reply::Account(reply) => reply,
            other => panic!("unexpected reply: {other:?}"),
        }
    }

    /// Creates a domain of tenant 1.
    pub fn create_domain(&self, name: &str) {
        let name = DomainName::parse(name).unwrap();
        self.change_directory(DirectoryCommand::CreateDomain { tenant: TenantId::new(1), name });
    }

    /// Creates an account in an existing domain, with its mailboxes. Ids count from 1.
    pub fn create_account(&self, address: &str, password: Option<Verifiers>) -> Account {
        let address = Address::parse(address).unwrap();
        let quota = Quota::default();
        let create = DirectoryCommand::CreateAccount { address, display_name: String::new(), password, quota };
        let DirectoryReply::Account(account) = self.change_directory(create) else { panic!("no account was created") };
        let provision = AccountCommand::Provision { tenant: account.tenant, domain: account.domain, quota };
        self.change_account(AccountLocation::of(&account), provision);
        account
    }

    /// Like [`Self::create_account`], with an id that is not used yet, for tests that see it in a protocol. Accounts
    /// with the unused ids below it are created and deleted.
    pub fn create_account_with_id(&self, id: u64, address: &str, password: Option<Verifiers>) -> Account {
        loop {
            let account = self.create_account(address, password.clone());
            assert!(account.id.get() <= id, "id {id} is used");
            if account.id.get() == id {
                return account;
            }
            self.change_account(AccountLocation::of(&account), AccountCommand::Remove);
            self.change_directory(DirectoryCommand::DeleteAccount { account: account.id });
        }
    }

    /// Suspends an account or makes it active again.
    pub fn set_status(&self, account: &Account, status: AccountStatus) {
        let status = Some(status);
        self.change_directory(DirectoryCommand::UpdateAccount {
            account: account.id,
            display_name: None,
            status,
            quota: None,
        });
    }

    /// Gives an account a later epoch in the directory, as the end of a move does. Its rows stay where they are.
    pub fn announce_move(&self, account: AccountId) {
        let ticket = Ticket { id: 0, account, source: GroupId::new(1), target: GroupId::new(2) };
        let step = MoveCommand::Directory(DirectoryStep::Update(ticket, Epoch::new(9)));
        assert_eq!(self.apply(GroupId::DIRECTORY, vec![Command::Move(step)]), [Reply::Move(MoveReply::Done)]);
    }

    /// Sets a policy for the whole cluster.
    pub fn set_policy(&self, key: &str, value: &str) {
        let value = Some(value.to_owned());
        self.change_directory(DirectoryCommand::SetPolicy { key: key.to_owned(), scope: Scope::Cluster, value });
    }
}
