//! The folders and mounts that crun starts from.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use super::kernel;
use crate::policy::container::Container;
use crate::sys::paths::{self, by_descriptor};

/// The mount point of cgroup v2 on a machine that also has v1.
const HYBRID: &str = "/sys/fs/cgroup/unified";

/// Return the directory of crun's input and state. It is kept in memory, since both contain the
/// program's environment variables.
pub(super) fn bundle(container: &Container) -> PathBuf {
    container.folder.join("bundle")
}

/// Enter new namespaces, and make the bundle there, with the container's `root`. It becomes the
/// working directory.
pub(super) fn mount(container: &Container, is_rootless: bool) -> io::Result<()> {
    let bundle = bundle(container);
    DirBuilder::new().recursive(true).mode(0o700).create(&bundle)?;
    if is_rootless {
        kernel::become_root()?;
    }
    kernel::unshare_mounts()?;
    if Path::new(HYBRID).join("cgroup.procs").exists() {
        // crun rejects a hybrid cgroup layout, even if it is told not to manage cgroups.
        kernel::mount(HYBRID, Path::new("/sys/fs/cgroup"), libc::MS_BIND, "")?;
    }
    kernel::mount("tmpfs", &bundle, libc::MS_NODEV, "mode=700")?;
    std::env::set_current_dir(&bundle)?;
    make_folder(Path::new("root"), 0o755)?;
    for name in &container.scratch {
        make_folder(&Path::new("..").join(name), 0o1777)?;
    }
    if !container.hosts.is_empty() {
        let machine_hosts = fs::read("/etc/hosts").unwrap_or_default();
        fs::write("hosts", container.hosts_file(&String::from_utf8_lossy(&machine_hosts)))?;
    }
    if container.layers.is_empty() { Ok(()) } else { mount_layers(container, is_rootless) }
}

/// Mount an open file or folder in the bundle, where no replica can replace it; return its path
/// there.
pub(super) fn pin(source: &OwnedFd, index: usize) -> io::Result<PathBuf> {
    let source = by_descriptor(source);
    let target = PathBuf::from(format!("mount-{index}"));
    if fs::metadata(&source)?.is_dir() {
        fs::create_dir(&target)?;
    } else {
        fs::write(&target, "")?;
    }
    kernel::mount(&source, &target, libc::MS_BIND | libc::MS_REC, "")?;
    std::path::absolute(target)
}

/// Undo [`mount`], so that the folder can be deleted.
pub(super) fn unmount(container: &Container) {
    kernel::unmount(&bundle(container));
}

fn mount_layers(container: &Container, is_rootless: bool) -> io::Result<()> {
    // Name the layers by short symlinks: mount options are limited to one page, and can't quote
    // every path.
    let names: Vec<String> = (0..container.layers.len()).map(|index| index.to_string()).collect();
    for (layer, name) in container.layers.iter().zip(&names) {
        symlink(layer, name)?;
    }
    let changes = container.changes.clone().unwrap_or_else(|| container.folder.join("changes"));
    // The parent directory belongs to the task's user, who can replace its entries but not the
    // directory itself.
    let parent = changes.parent().unwrap_or(&changes).canonicalize()?;
    let changes = parent.join(changes.file_name().unwrap_or_default());
    make_folder(&changes, 0o755)?;
    let changes = paths::open(&changes)?;
    symlink(by_descriptor(&changes), "changes")?;
    fs::create_dir("../work")?;
    // Without `volatile`, the end of each container would sync the whole disk.
    let options = format!(
        "lowerdir={},upperdir=changes,workdir=../work,index=off,metacopy=off,volatile{}",
        names.join(":"),
        if is_rootless { ",userxattr" } else { "" }
    );
    // No device filter applies, so device files in the image must be disabled.
    kernel::mount("overlay", Path::new("root"), libc::MS_NODEV, &options)?;
    make_folder(Path::new("root/tmp"), 0o1777)
}

/// Create a directory with exactly this mode, unless the path exists. Setting the mode follows no
/// symlink.
fn make_folder(path: &Path, mode: u32) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
        Ok(()) => {
            let folder = paths::open(path)?;
            fs::set_permissions(by_descriptor(&folder), Permissions::from_mode(mode))
        }
    }
}
