//! Simulates faults of one node's connections and disk, so that the real code of the node has to deal with them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio::io::{copy_bidirectional, duplex};
use tokio::sync::watch;
use wardroom_api::{BoxStream, Listener, Net};

/// Bytes in flight per direction of a connection.
const PIPE: usize = 64 * 1024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Link {
    #[default]
    Up,
    /// Nothing passes, but the connections stay open, as those of a process that was stopped by a debugger.
    Frozen,
    /// Connections are broken, and new ones fail.
    Cut,
}

/// The faults of one node. Clones control the same node.
#[derive(Clone, Default)]
pub struct Faults {
    link: watch::Sender<Link>,
    /// While this is set, the disk behaves as if it had no room.
    pub is_disk_full: Arc<AtomicBool>,
    /// While this is set, the node's manager starts in slow motion.
    pub is_slowed: Arc<AtomicBool>,
}

impl Faults {
    pub fn link(&self) -> Link {
        *self.link.borrow()
    }

    pub fn set_link(&self, link: Link) {
        self.link.send_replace(link);
    }

    pub fn net(&self, net: Arc<dyn Net>) -> Arc<dyn Net> {
        Arc::new(FaultyNet { net, faults: self.clone() })
    }

    /// Passes the bytes of a connection on while the link is up. A broken connection stays broken.
    fn stream(&self, mut stream: BoxStream) -> BoxStream {
        let (near, mut far) = duplex(PIPE);
        let mut link = self.link.subscribe();
        tokio::spawn(async move {
            let passing = copy_bidirectional(&mut stream, &mut far);
            tokio::pin!(passing);
            loop {
                let state = *link.borrow_and_update();
                if state == Link::Cut {
                    return;
                }
                tokio::select! {
                    biased;
                    changed = link.changed() => if changed.is_err() {
                        return;
                    },
                    _ = &mut passing, if state == Link::Up => return,
                }
            }
        });
        Box::new(near)
    }
}

struct FaultyNet {
    net: Arc<dyn Net>,
    faults: Faults,
}

#[tonic::async_trait]
impl Net for FaultyNet {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(FaultyListener { listener: self.net.bind(address).await?, faults: self.faults.clone() }))
    }

    async fn connect(&self, address: &str) -> io::Result<BoxStream> {
        match self.faults.link() {
            Link::Cut => Err(io::ErrorKind::HostUnreachable.into()),
            Link::Up | Link::Frozen => Ok(self.faults.stream(self.net.connect(address).await?)),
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
        let (stream, from) = self.listener.accept().await?;
        Ok((self.faults.stream(stream), from))
    }

    fn address(&self) -> String {
        self.listener.address()
    }
}
