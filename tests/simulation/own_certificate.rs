//! Lets a manager replace its own certificate when that is not valid by its clock. wardroom's own code makes the
//! decision. The daemon that normally calls that code is not simulated, so a timer calls it here.

use std::rc::Rc;
use std::time::Duration;

use wardroom_ca::{Clock, NodeTls, Role};
use wardroom_keys::SeededRandom;
use wardroom_manager::{Manager, issuer};

use crate::world::World;

/// The interval between two checks of the certificate. It is shorter than in a daemon, because waiting costs CPU time
/// in a simulation.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Looks at the certificate at the manager's start, and from then on until the manager has stopped.
pub(crate) async fn keep_valid(number: usize, process_name: String, manager: Manager, tls: NodeTls, world: Rc<World>) {
    let machine = &world.cluster.managers[number];
    let random = SeededRandom::new(world.seed).derive(&format!("own certificates {process_name}"));
    while !manager.problems().is_closed() {
        let now_ms = machine.clock.now_ms();
        match issuer::reissue_if_refused(
            &manager,
            &machine.node_id,
            Role::Manager,
            Some(&tls.certificate_info()),
            now_ms,
            &random,
        ) {
            // With a clock that is far behind, the new certificate does not fit its root. A daemon drops it, too.
            Ok(Some((files, _))) if tls.reload(&files.certificate_pem, &files.key).is_ok() => {
                machine.save_certificate(files);
                world.count("own-certificate");
            }
            Ok(_) => {}
            Err(error) => world.add_finding(format!("N {process_name} cannot issue its own certificate: {error}")),
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}
