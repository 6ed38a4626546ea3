//! Simulates faults of one node's connections and disk, so that the real code of the node has to deal with them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio::io::{copy_bidirectional, duplex};
use tokio::sync::watch;
use wardroom_api::{BoxStream, Listener, Net};

/// The size of a connection's buffer, in each direction.
const PIPE_BYTES: usize = 64 * 1024;

/// The simulated state of a node's network link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Link {
    #[default]
    Up,
    /// No data passes, but connections stay open, like those of a process that was stopped by a debugger.
    Frozen,
    /// Existing connections are closed, and new ones fail.
    Cut,
}

/// The switches that inject simulated faults into one node of a demo. Clones control the same node.
#[derive(Clone, Default)]
pub struct Faults {
    link: watch::Sender<Link>,
    /// While this is set, the disk behaves as if it were full.
    pub is_disk_full: Arc<AtomicBool>,
    /// Whether the demo is in slow motion, so that users can watch it: sending a change to a worker or electing a
    /// leader then takes seconds. The node's manager reads this when it starts.
    pub is_slowed: Arc<AtomicBool>,
}

impl Faults {
    pub fn link(&self) -> Link {
        *self.link.borrow()
    }

    pub fn set_link(&self, link: Link) {
        self.link.send_replace(link);
    }

    /// Wraps `net`, so that all its connections follow the simulated state of the link.
    pub fn wrap_net(&self, net: Arc<dyn Net>) -> Arc<dyn Net> {
        Arc::new(FaultyNet { net, faults: self.clone() })
    }

    /// Wraps a connection, so that data only passes while the link is up. Cutting the link closes the connection.
    fn wrap_stream(&self, mut stream: BoxStream) -> BoxStream {
        let (node_end, mut relay_end) = duplex(PIPE_BYTES);
        let mut link = self.link.subscribe();
        tokio::spawn(async move {
            let relay = copy_bidirectional(&mut stream, &mut relay_end);
            tokio::pin!(relay);
            loop {
                let state = *link.borrow_and_update();
                if state == Link::Cut {
                    return;
                }
                // Wait until the link's state changes or the connection ends. While the link is frozen, `relay` is not
                // polled, so it copies nothing.
                tokio::select! {
                    biased;
                    changed = link.changed() => if changed.is_err() {
                        return;
                    },
                    _ = &mut relay, if state == Link::Up => return,
                }
            }
        });
        Box::new(node_end)
    }
}

struct FaultyNet {
    net: Arc<dyn Net>,
    faults: Faults,
}

#[tonic::async_trait]
impl Net for FaultyNet {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let listener = self.net.bind(address).await?;
        Ok(Box::new(FaultyListener { listener, faults: self.faults.clone() }))
    }

    async fn connect(&self, address: &str) -> io::Result<BoxStream> {
        match self.faults.link() {
            Link::Cut => Err(io::ErrorKind::HostUnreachable.into()),
            Link::Up | Link::Frozen => Ok(self.faults.wrap_stream(self.net.connect(address).await?)),
        }
    }
}

struct FaultyListener {
    listener: Box<dyn Listener>,
    faults: Faults,
}

#[tonic::async_trait]
impl Listener for FaultyListener {
    async fn accept(&mut self) -> io::Result<(BoxStream, String)> {
        let (stream, peer_address) = self.listener.accept().await?;
        Ok((self.faults.wrap_stream(stream), peer_address))
    }

    fn address(&self) -> String {
        self.listener.address()
    }
}
