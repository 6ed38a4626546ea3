//! Lets a manager replace its own certificate when that is not valid by its clock. The decision is the product's. The
//! times at which it is asked stand in for those of the daemon, which is not simulated.

use std::rc::Rc;
use std::time::Duration;

use wardroom_ca::{Clock, NodeTls, Role};
use wardroom_keys::SeededRandom;
use wardroom_manager::{Manager, issuer};

use crate::world::World;

/// Shorter than in a daemon, because waiting costs processor time here.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Looks at the certificate at the manager's start, and from then on until the manager has stopped.
pub(crate) async fn keep_valid(place: usize, life: String, manager: Manager, tls: NodeTls, world: Rc<World>) {
    let machine = &world.cluster.managers[place];
    let random = SeededRandom::new(world.seed).derive(&format!("own certificates {life}"));
    while !manager.problems().is_closed() {
        let now_ms = machine.clock.now_ms();
        match issuer::replacement(&manager, &machine.node_id, Role::Manager, Some(&tls.facts()), now_ms, &random) {
            // With a clock that is far behind, the new certificate does not fit its root. A daemon drops it, too.
            Ok(Some((files, _))) if tls.reload(&files.certificate_pem, &files.key).is_ok() => {
                machine.save_certificate(files);
                world.count("own-certificate");
            }
            Ok(_) => {}
            Err(error) => world.add_finding(format!("N {life} cannot issue its own certificate: {error}")),
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
