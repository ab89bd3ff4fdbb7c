//! A model of a file system, which knows what a power cut may leave of the recorded steps.
//!
//! A change is *unsynced* until its file or directory is synced. A power cut keeps any of the unsynced changes, in
//! any combination, and any sectors of a write. A rename is atomic. The sync of a new file also makes its first name
//! durable, but no later one. That is all that the store may assume; ext4 promises more.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use fencepost_testing::rng::Rng;

use super::recorder::{Call, IGNORED, Step};

const SECTOR: usize = 512;
const ROOT: usize = 0;

/// With more unsynced changes, not all combinations are tried.
const COMBINED_CHANGES_MAX: usize = 4;

/// Files and directories refer to each other by their position in a list.
#[derive(Clone)]
enum Inode {
    File(Rc<Vec<u8>>),
    Dir(BTreeMap<String, usize>),
}

#[derive(Clone)]
enum Change {
    Write(usize, Bytes),
    Resize(usize),
    /// Moves an inode between two names. A creation has no old name, and a deletion no new one.
    Name {
        inode: usize,
        old: Option<String>,
        new: Option<String>,
    },
}

#[derive(Clone)]
struct Unsynced {
    /// Counts all changes.
    number: usize,
    inode: usize,
    change: Change,
    step: Step,
}

/// What a power cut leaves of an unsynced change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kept {
    Nothing,
    All,
    /// This many sectors of a write.
    FirstSectors(usize),
    AllButFirstSector,
    /// The sectors that this seed selects.
    SomeSectors(u64),
}

/// One element for each unsynced change.
pub(super) type Cut = Vec<Kept>;

#[derive(Clone)]
pub(super) struct FileSystem {
    visible: Vec<Inode>,
    durable: Vec<Inode>,
    unsynced: Vec<Unsynced>,
    changes: usize,
}

impl FileSystem {
    pub(super) fn empty() -> Self {
        Self::synced(vec![Inode::Dir(BTreeMap::new())])
    }

    fn synced(inodes: Vec<Inode>) -> Self {
        Self {
            visible: inodes.clone(),
            durable: inodes,
            unsynced: Vec::new(),
            changes: 0,
        }
    }

    fn find(&self, path: &Path) -> usize {
        path.iter()
            .fold(ROOT, |dir, name| match &self.visible[dir] {
                Inode::Dir(names) => names[name.to_str().unwrap()],
                Inode::File(_) => panic!("{} is inside a file", path.display()),
            })
    }

    pub(super) fn apply(&mut self, step: &Step) {
        let path = &step.path;
        let name = path.file_name().map(|name| name.to_str().unwrap().into());
        let (inode, old, new) = match &step.call {
            Call::Sync => return self.sync(self.find(path)),
            Call::Write { at, data } => {
                return self.change(path, Change::Write(*at, data.clone()), step);
            }
            Call::Resize(size) => return self.change(path, Change::Resize(*size), step),
            Call::CreateFile => (self.allocate(Inode::File(Rc::default())), None, name),
            Call::CreateDir => (self.allocate(Inode::Dir(BTreeMap::new())), None, name),
            Call::Rename(to) => (self.find(path), name, Some(to.clone())),
            Call::Delete => (self.find(path), name, None),
        };
        let dir = path.parent().unwrap();
        self.change(dir, Change::Name { inode, old, new }, step);
    }

    fn allocate(&mut self, inode: Inode) -> usize {
        self.visible.push(inode.clone());
        self.durable.push(inode);
        self.visible.len() - 1
    }

    fn change(&mut self, path: &Path, change: Change, step: &Step) {
        let inode = self.find(path);
        self.visible[inode].apply(&change);
        self.unsynced.push(Unsynced {
            number: self.changes,
            inode,
            change,
            step: step.clone(),
        });
        self.changes += 1;
    }

    fn sync(&mut self, synced: usize) {
        // A new name is durable only with the earlier changes of that name.
        let creation = self.unsynced.iter().find(|unsynced| {
            matches!(unsynced.step.call, Call::CreateFile)
                && matches!(unsynced.change, Change::Name { inode, .. } if inode == synced)
        });
        let creation = creation.map(|unsynced| (unsynced.number, unsynced.step.path.clone()));
        let becomes_durable = |unsynced: &mut Unsynced| {
            let is_name = matches!(unsynced.change, Change::Name { .. });
            unsynced.inode == synced
                || creation.as_ref().is_some_and(|(number, path)| {
                    is_name && unsynced.number <= *number && unsynced.step.path == *path
                })
        };
        for unsynced in self.unsynced.extract_if(.., becomes_durable) {
            self.durable[unsynced.inode].apply(&unsynced.change);
        }
    }

    /// Returns the cuts to try now: combinations of whole changes, and three ways to tear the newest write.
    pub(super) fn cuts(&self, rng: &Rng) -> Vec<Cut> {
        let count = self.unsynced.len();
        let select = |keeps: &mut dyn FnMut(usize) -> bool| -> Cut {
            let kept = |at| if keeps(at) { Kept::All } else { Kept::Nothing };
            (0..count).map(kept).collect()
        };
        let mut cuts = Vec::new();
        if count <= COMBINED_CHANGES_MAX {
            cuts.extend((0..1 << count).map(|bits| select(&mut |at| bits >> at & 1 == 1)));
        } else {
            // The last round keeps nothing, and everything.
            for one in 0..=count {
                cuts.extend([select(&mut |at| at == one), select(&mut |at| at != one)]);
            }
        }
        if let Some(newest) = self.unsynced.last()
            && let Change::Write(at, data) = &newest.change
            && let sectors @ 2.. = (at + data.len()).div_ceil(SECTOR) - at / SECTOR
        {
            let mut rng = rng.fork(newest.number as u64);
            let first = 1 + usize::try_from(rng.below(sectors as u64 - 1)).unwrap();
            let some = Kept::SomeSectors(rng.next());
            for torn in [Kept::FirstSectors(first), Kept::AllButFirstSector, some] {
                let mut cut = select(&mut |_| rng.one_in(2));
                cut[count - 1] = torn;
                cuts.push(cut);
            }
        }
        cuts
    }

    /// Returns the files after a power cut.
    pub(super) fn after(&self, cut: &Cut) -> Self {
        let mut inodes = self.durable.clone();
        for (unsynced, kept) in self.unsynced.iter().zip(cut) {
            let inode = &mut inodes[unsynced.inode];
            match (kept, &unsynced.change) {
                (Kept::Nothing, _) => {}
                (Kept::All, change) => inode.apply(change),
                (torn, Change::Write(at, data)) => inode.tear(*at, data, *torn),
                _ => panic!("only a write can be torn"),
            }
        }
        Self::synced(inodes)
    }

    /// Returns what is kept of each change. Cuts with the same key leave the same files.
    pub(super) fn key(&self, cut: &Cut) -> Vec<Kept> {
        let mut key = vec![Kept::All; self.changes];
        for (unsynced, kept) in self.unsynced.iter().zip(cut) {
            key[unsynced.number] = *kept;
        }
        while key.pop_if(|kept| *kept == Kept::Nothing).is_some() {}
        key
    }

    pub(super) fn describe(&self, cut: &Cut) -> String {
        let lines = self.unsynced.iter().zip(cut);
        lines
            .map(|(unsynced, kept)| format!("\n    kept {kept:?} of: {}", unsynced.step))
            .collect()
    }

    /// Writes the visible files into a real directory.
    pub(super) fn write_to(&self, dir: &Path) {
        self.write_inode(ROOT, dir);
    }

    fn write_inode(&self, inode: usize, path: &Path) {
        static ZEROS: [u8; 64 << 10] = [0; 64 << 10];
        match &self.visible[inode] {
            Inode::File(content) => {
                let file = File::create(path).unwrap();
                file.set_len(content.len() as u64).unwrap();
                for (number, chunk) in content.chunks(ZEROS.len()).enumerate() {
                    if chunk != ZEROS {
                        let at = (number * ZEROS.len()) as u64;
                        file.write_all_at(chunk, at).unwrap();
                    }
                }
            }
            Inode::Dir(names) => {
                fs::create_dir_all(path).unwrap();
                for (name, inode) in names {
                    self.write_inode(*inode, &path.join(name));
                }
            }
        }
    }

    /// Whether a real directory has exactly the visible files.
    pub(super) fn matches(&self, dir: &Path) -> bool {
        self.inode_matches(ROOT, dir)
    }

    fn inode_matches(&self, inode: usize, path: &Path) -> bool {
        match &self.visible[inode] {
            Inode::File(content) => fs::read(path).is_ok_and(|real| real == **content),
            Inode::Dir(names) => {
                let real = fs::read_dir(path).unwrap();
                let real = real.map(|item| item.unwrap().file_name().into_string().unwrap());
                let matches =
                    |(name, inode): (&String, &usize)| self.inode_matches(*inode, &path.join(name));
                real.filter(|name| !IGNORED.contains(&&**name)).count() == names.len()
                    && names.iter().all(matches)
            }
        }
    }
}

impl Inode {
    fn apply(&mut self, change: &Change) {
        match (self, change) {
            (Self::File(content), Change::Write(at, data)) => {
                let content = Rc::make_mut(content);
                grow(content, at + data.len());
                content[*at..][..data.len()].copy_from_slice(data);
            }
            (Self::File(content), Change::Resize(size)) => {
                let content = Rc::make_mut(content);
                grow(content, *size);
                content.truncate(*size);
            }
            (Self::Dir(names), Change::Name { inode, old, new }) => {
                names.retain(|name, named| Some(name) != old.as_ref() || named != inode);
                names.extend(new.clone().map(|name| (name, *inode)));
            }
            _ => panic!("a file was used as a directory, or the reverse"),
        }
    }

    fn tear(&mut self, at: usize, data: &Bytes, torn: Kept) {
        let (first, end) = (at / SECTOR, at + data.len());
        for sector in first..end.div_ceil(SECTOR) {
            let is_kept = match torn {
                Kept::FirstSectors(count) => sector - first < count,
                Kept::SomeSectors(seed) => {
                    !Rng::new(seed).fork(sector as u64).one_in(2 + seed % 30)
                }
                _ => sector > first,
            };
            if is_kept {
                let (from, to) = (at.max(sector * SECTOR), end.min((sector + 1) * SECTOR));
                self.apply(&Change::Write(from, data.slice(from - at..to - at)));
            }
        }
    }
}

/// `Vec::resize` is slow without optimization.
fn grow(content: &mut Vec<u8>, size: usize) {
    content.extend_from_slice(&vec![0; size.saturating_sub(content.len())]);
}

#[test]
fn a_cut_may_undo_a_rename_and_keep_a_later_write() {
    let write = |text: &'static str| Call::Write {
        at: 0,
        data: text.into(),
    };
    let mut files = FileSystem::empty();
    let mut outcomes_after = |steps: &[(&str, Call)]| {
        for (path, call) in steps {
            let (path, call) = (path.into(), call.clone());
            files.apply(&Step { path, call, end: 0 });
        }
        let outcome = |cut: &Cut| {
            let dir = fencepost_testing::scratch::in_memory();
            files.after(cut).write_to(dir.path());
            let file = fs::read_dir(dir.path()).unwrap().next().unwrap().unwrap();
            let content = fs::read_to_string(file.path()).unwrap();
            format!("{}={content}", file.file_name().display())
        };
        Vec::from_iter(files.cuts(&Rng::new(0)).iter().map(outcome))
    };
    let created = [
        ("a", Call::CreateFile),
        ("a", write("1")),
        ("a", Call::Sync),
    ];
    assert_eq!(outcomes_after(&created), ["a=1"]);
    let changed = [("a", Call::Rename("b".into())), ("b", write("2"))];
    assert_eq!(outcomes_after(&changed), ["a=1", "b=1", "a=2", "b=2"]);
    assert_eq!(outcomes_after(&[("b", Call::Sync)]), ["a=2", "b=2"]);
    assert_eq!(outcomes_after(&[("", Call::Sync)]), ["b=2"]);
}
