//! A backup keeps the settings of a share group, and that only share consumers have used it.

use std::path::Path;

use felix_admin::GroupUsers;

use crate::{backup::Backups, support::Broker};

/// The sample has three records, of which a share consumer has accepted the first.
fn restore_of_sample() -> String {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/backup-share-groups");
    format!(
        "restore file://{} orders --as jobs",
        sample.canonicalize().unwrap().display()
    )
}

#[tokio::test]
async fn the_stored_sample_and_its_backup_have_the_share_group() {
    let first = Broker::start().await;
    first.felix(&restore_of_sample()).ends(0).await;
    let backups = Backups::new();
    backups.run(&first, "backup URL", 0).await;
    let second = Broker::start().await;
    backups.run(&second, "restore URL jobs", 0).await;

    let group = second.admin_api().groups("jobs").await.unwrap().groups.remove(0);
    assert_eq!(
        (group.users, group.shards[0].position),
        (GroupUsers::ShareConsumers, 1)
    );
    assert_eq!(group.share_settings["share.auto.offset.reset"], "earliest");
}
