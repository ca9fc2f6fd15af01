//! Stores whose volumes are old or empty, and more or fewer stores.

use std::fs;

use anyhow::ensure;
use securanet_tests::{
    pods::{self, Engine, manifests::list},
    real_ports::program,
    server::must,
};

use super::installation::{Installation, STORES, object};

#[test]
fn store_is_refused_on_an_old_copy_and_rejoins_on_an_empty_volume() {
    pods::run(Engine::Processes, |runner| {
        let mail = Installation::new(runner, &[])?;
        mail.start()?;
        // It has created the cluster and leads the groups, so no other leader knows what it has.
        let store = STORES[0];
        let (volume, copy) = (runner.volume("data", store), runner.folder.join("copy"));
        mail.under_load(|| {
            runner.pod(store)?.signal("STOP");
            must(program("cp", &["-a", &volume.to_string_lossy(), &copy.to_string_lossy()]), "")?;
            runner.pod(store)?.signal("CONT");
            mail.await_mail(40)?;
            mail.kill(&[store])?;
            mail.empty_volumes(&[store])?;
            fs::rename(&copy, &volume)?;
            runner.hold(&[]);
            runner.wait("the store has exited twice", || runner.pod(store).is_ok_and(|pod| pod.restarts() >= 2))?;
            let log = runner.pod(store)?.log();
            ensure!(log.matches("this store runs on an old copy of its data").count() >= 2, "{log}");

            mail.kill(&[store])?;
            mail.empty_volumes(&[store])?;
            runner.hold(&[]);
            mail.await_voters(3)
        })?;
        ensure!(mail.clusters_created() == 1);
        Ok(())
    });
}

#[test]
fn five_stores_replace_two_volumes_and_shrink_to_three() {
    pods::run(Engine::Processes, |runner| {
        let mail = Installation::new(runner, &[])?;
        let mut objects = mail.start()?;
        let mut scale = |replicas: u32| {
            object(&mut objects, "StatefulSet", "store")["spec"]["replicas"] = replicas.into();
            mail.roll_out(&objects)
        };
        mail.under_load(|| {
            scale(5)?;
            mail.await_voters(5)?;
            mail.kill(&STORES[1..])?;
            mail.empty_volumes(&STORES[1..])?;
            runner.hold(&[]);
            mail.await_voters(5)?;
            let waited = runner.pods("store").iter().any(|pod| pod.log().contains("is still receiving its replicas"));
            ensure!(waited, "both stores were replaced at once");

            scale(4)?;
            runner
                .wait("the store is reported", || mail.status()["problems"].to_string().contains("without a drain"))?;
            ensure!(
                mail.cli(&["preflight"])
                    .is_err_and(|error| error.to_string().contains("store-main-4 does not respond"))
            );
            mail.cli(&["node", "remove", "store-main-4", "--force"])?;
            mail.cli(&["node", "drain", "store-main-3"])?;
            runner.wait("the store is drained", || {
                list(&mail.status()["nodes"]).any(|node| node["name"] == "store-main-3" && node["votes"] == 0)
            })?;
            scale(3)?;
            mail.cli(&["node", "remove", "store-main-3"])?;
            mail.await_voters(3)
        })
    });
}
