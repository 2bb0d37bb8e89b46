//! The folders and mounts that crun starts from.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use super::kernel;
use crate::policy::container::Container;

/// Where a machine with both versions of cgroups has the second.
const HYBRID: &str = "/sys/fs/cgroup/unified";

/// Return the folder of crun's input and state. It is in memory, since both have the program's variables.
pub(super) fn bundle(container: &Container) -> PathBuf {
    container.folder.join("bundle")
}

/// Enter new namespaces, and make the bundle there, with the container's `root`. It becomes the working directory.
pub(super) fn mount(container: &Container, is_rootless: bool) -> io::Result<()> {
    let bundle = bundle(container);
    DirBuilder::new().recursive(true).mode(0o700).create(&bundle)?;
    if is_rootless {
        kernel::become_root()?;
    }
    kernel::unshare_mounts()?;
    if Path::new(HYBRID).join("cgroup.procs").exists() {
        // crun refuses such a machine, even if it is to leave cgroups alone.
        kernel::mount(HYBRID, Path::new("/sys/fs/cgroup"), libc::MS_BIND, "")?;
    }
    kernel::mount("tmpfs", &bundle, libc::MS_NODEV, "mode=700")?;
    std::env::set_current_dir(&bundle)?;
    make_folder(Path::new("root"), 0o755)?;
    for name in &container.scratch {
        make_folder(&container.folder.join(name), 0o1777)?;
    }
    if container.layers.is_empty() { Ok(()) } else { mount_layers(container, is_rootless) }
}

/// Undo [`mount`], so that the folder can be deleted.
pub(super) fn unmount(container: &Container) {
    kernel::unmount(&bundle(container));
}

fn mount_layers(container: &Container, is_rootless: bool) -> io::Result<()> {
    // By short links: the options have one page, and no way to quote every path.
    let names: Vec<String> = (0..container.layers.len()).map(|index| index.to_string()).collect();
    for (layer, name) in container.layers.iter().zip(&names) {
        symlink(layer, name)?;
    }
    let changes = container.changes.clone().unwrap_or_else(|| container.folder.join("changes"));
    make_folder(&changes, 0o755)?;
    symlink(changes, "changes")?;
    fs::create_dir("../work")?;
    // Without `volatile`, the end of each container would sync the whole disk.
    let options = format!(
        "lowerdir={},upperdir=changes,workdir=../work,index=off,metacopy=off,volatile{}",
        names.join(":"),
        if is_rootless { ",userxattr" } else { "" }
    );
    // No device filter applies, so the devices that an image brings must not work.
    kernel::mount("overlay", Path::new("root"), libc::MS_NODEV, &options)?;
    make_folder(Path::new("root/tmp"), 0o1777)
}

/// Make a folder with exactly this mode, unless something has the name.
fn make_folder(path: &Path, mode: u32) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        other => other.and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode))),
    }
}
