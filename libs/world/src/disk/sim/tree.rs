//! What a simulated disk holds: files and directories, each as running code sees it and as it is on the medium.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use thalweg_model::Timestamp;

use super::crash::Pending;
use super::{Fault, Operation};

#[derive(Debug)]
pub(super) struct State {
    pub nodes: BTreeMap<u64, Node>,
    pub next_node: u64,
    pub pending: Vec<Pending>,
    pub faults: Vec<Fault>,
    pub operation_count: u64,
    pub power_off_at: Option<u64>,
    pub free_bytes: u64,
    pub now: Option<Timestamp>,
    pub locked: BTreeSet<PathBuf>,
}

#[derive(Clone, Debug)]
pub(super) enum Node {
    File { live: Arc<Vec<u8>>, durable: Arc<Vec<u8>>, modified: Option<Timestamp> },
    Dir { live: BTreeMap<String, u64>, durable: BTreeMap<String, u64> },
}

impl State {
    /// Counts a change; fails if the power is off or a fault is due. Writes handle `short` themselves.
    pub(super) fn begin(&mut self, operation: Operation) -> io::Result<()> {
        match self.due_fault(operation)? {
            Some(fault) => Err(fault.error.into()),
            None => Ok(()),
        }
    }

    pub(super) fn due_fault(&mut self, operation: Operation) -> io::Result<Option<Fault>> {
        self.operation_count += 1;
        if self.power_off_at.is_some_and(|limit| self.operation_count > limit) {
            return Err(io::Error::other("the power is off"));
        }
        let Some(index) = self.faults.iter().position(|fault| fault.operation == operation) else { return Ok(None) };
        if self.faults[index].skip > 0 {
            self.faults[index].skip -= 1;
            return Ok(None);
        }
        Ok(Some(self.faults.remove(index)))
    }

    pub(super) fn find(&self, path: &Path) -> io::Result<u64> {
        let mut at = ROOT;
        for name in names(path)? {
            at = *self.dir(at)?.get(&name).ok_or(io::ErrorKind::NotFound)?;
        }
        Ok(at)
    }

    pub(super) fn parent(&self, path: &Path) -> io::Result<(u64, String)> {
        let mut parts = names(path)?;
        let name = parts.pop().ok_or(io::ErrorKind::InvalidInput)?;
        let mut at = ROOT;
        for part in parts {
            at = *self.dir(at)?.get(&part).ok_or(io::ErrorKind::NotFound)?;
        }
        self.dir(at)?;
        Ok((at, name))
    }

    pub(super) fn dir(&self, id: u64) -> io::Result<&BTreeMap<String, u64>> {
        match self.nodes.get(&id) {
            Some(Node::Dir { live, .. }) => Ok(live),
            Some(Node::File { .. }) => Err(io::ErrorKind::NotADirectory.into()),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    pub(super) fn dir_mut(&mut self, id: u64) -> io::Result<&mut BTreeMap<String, u64>> {
        match self.nodes.get_mut(&id) {
            Some(Node::Dir { live, .. }) => Ok(live),
            _ => Err(io::ErrorKind::NotADirectory.into()),
        }
    }

    pub(super) fn file(&self, id: u64) -> io::Result<&Arc<Vec<u8>>> {
        match self.nodes.get(&id) {
            Some(Node::File { live, .. }) => Ok(live),
            _ => Err(io::ErrorKind::IsADirectory.into()),
        }
    }

    pub(super) fn add(&mut self, node: Node) -> u64 {
        let id = self.next_node;
        self.next_node += 1;
        self.nodes.insert(id, node);
        id
    }

    pub(super) fn link(&mut self, dir: u64, name: String, id: u64) -> io::Result<()> {
        self.dir_mut(dir)?.insert(name.clone(), id);
        self.pending.push(Pending::Link { dir, name, id });
        Ok(())
    }

    pub(super) fn unlink(&mut self, dir: u64, name: String) -> io::Result<()> {
        self.dir_mut(dir)?.remove(&name);
        self.pending.push(Pending::Unlink { dir, name });
        Ok(())
    }

    pub(super) fn write(&mut self, id: u64, bytes: &[u8], position: u64) {
        let now = self.now;
        let Some(Node::File { live, modified, .. }) = self.nodes.get_mut(&id) else { return };
        let grown = put(Arc::make_mut(live), bytes, position);
        *modified = now;
        self.free_bytes = self.free_bytes.saturating_sub(grown);
        self.pending.push(Pending::Write { id, position, bytes: Arc::new(bytes.to_vec()) });
    }
}

/// A path's names from the root; relative paths start there too.
pub(super) fn names(path: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for component in path.components() {
        match component {
            Component::RootDir | Component::CurDir => {}
            Component::Normal(name) => names.push(name.to_str().ok_or(io::ErrorKind::InvalidInput)?.to_owned()),
            Component::ParentDir | Component::Prefix(_) => return Err(io::ErrorKind::InvalidInput.into()),
        }
    }
    Ok(names)
}

/// Writes into a growing vector; returns by how many bytes it grew.
pub(super) fn put(file: &mut Vec<u8>, bytes: &[u8], position: u64) -> u64 {
    if bytes.is_empty() {
        return 0;
    }
    let position = usize::try_from(position).unwrap_or(usize::MAX);
    let before = file.len();
    if file.len() < position + bytes.len() {
        file.resize(position + bytes.len(), 0);
    }
    file[position..position + bytes.len()].copy_from_slice(bytes);
    (file.len() - before) as u64
}

pub(super) const ROOT: u64 = 0;
