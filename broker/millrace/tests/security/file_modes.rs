//! The files that hold stored passwords are closed to other users of the host.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::site::Site;

#[test]
fn the_private_directory_of_every_drive_is_closed_whether_it_is_new_or_not() {
    let site = Site::new();
    let private = |drive: &str| Path::new(&site.path(drive)).join(".millrace");
    for drives in [&["a"][..], &["a"], &["a", "b"], &["a", "b", "c"]] {
        let dirs: Vec<String> = drives.iter().map(|drive| site.path(drive)).collect();
        let (node, _log) = site.start("PLAINTEXT", &[&format!("log.dirs={}", dirs.join(","))]);
        assert!(node.stop().success());
        for drive in drives.iter().copied() {
            let mode = fs::metadata(private(drive)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o700, "{drive} of {drives:?}");
            fs::set_permissions(private(drive), fs::Permissions::from_mode(0o755)).unwrap();
        }
    }
}
