use std::time::Duration;

use super::*;

#[test]
fn v2_any_write_on_the_new_owner_is_noticed() {
    let writes: [fn(&Path) -> io::Result<()>; 4] = [
        |data| fs::write(data.join("a/rows"), "2"),
        |data| fs::remove_file(data.join("a/rows")),
        |data| fs::write(data.join("new"), ""),
        |data| fs::remove_dir_all(data.join("a")),
    ];
    for write in writes {
        let root = tempfile::tempdir().unwrap();
        let directory = VolumeDir::new(root.path(), "db");
        directory.make().unwrap();
        fs::create_dir_all(directory.data().join("a")).unwrap();
        fs::write(directory.data().join("a/rows"), "1").unwrap();
        directory.adopt(7).unwrap();
        // A task takes longer to start than one tick of the file system's clock.
        std::thread::sleep(Duration::from_millis(20));
        directory.hold().unwrap();
        assert!(directory.is_unwritten().unwrap());
        write(&directory.data()).unwrap();
        assert!(!directory.is_unwritten().unwrap());
    }
}

#[test]
fn v4_a_directory_that_was_set_aside_is_reinstated_and_nothing_is_deleted() {
    let root = tempfile::tempdir().unwrap();
    let directory = VolumeDir::new(root.path(), "db");
    directory.make().unwrap();
    let rows = |place: PathBuf| fs::read_to_string(place.join("rows")).ok();
    for (mark, content) in [(1, None), (2, Some("two")), (3, Some("three"))] {
        directory.set_aside(false).unwrap();
        directory.adopt(mark).unwrap();
        content.inspect(|text| fs::write(directory.data().join("rows"), text).unwrap());
        // Directories that are set aside are named after the millisecond.
        std::thread::sleep(Duration::from_millis(2));
    }
    assert!(!directory.has(4) && directory.reinstate(4).is_err());
    assert_eq!(directory.holding().mark, Some(3));
    for (mark, replaced, content) in [
        (2, Some("three"), Some("two")),
        (2, None, Some("two")),
        (1, Some("two"), None),
        (3, None, Some("three")),
    ] {
        assert!(directory.has(mark));
        assert_eq!(
            directory.reinstate(mark).unwrap().and_then(rows).as_deref(),
            replaced
        );
        assert_eq!(rows(directory.data()).as_deref(), content);
        assert_eq!(directory.holding().mark, Some(mark));
        std::thread::sleep(Duration::from_millis(2));
    }
}

#[test]
fn v4_a_quarantined_directory_is_kept_until_it_is_chosen_or_set_aside() {
    let root = tempfile::tempdir().unwrap();
    let directory = VolumeDir::new(root.path(), "db");
    directory.make().unwrap();
    directory.adopt(7).unwrap();
    assert_eq!(directory.mounted().unwrap().mark, Some(7));
    fs::rename(&directory.live, root.path().join("pruned")).unwrap();
    fs::create_dir(&directory.live).unwrap();
    fs::write(directory.live.join("rows"), "1").unwrap();
    assert_eq!(directory.mounted().unwrap().mark, None);

    directory.quarantine().unwrap().unwrap();
    assert!(!directory.mounted().unwrap().exists && directory.holding().has_data);
    directory.adopt(7).unwrap();
    assert!(directory.end_quarantine().unwrap() && directory.live.join("rows").exists());
    assert_eq!(directory.mounted().unwrap().mark, Some(7));

    let place = directory.quarantine().unwrap();
    assert_eq!(directory.set_aside(true).unwrap(), place);
    assert!(!directory.end_quarantine().unwrap() && place.unwrap().join("rows").exists());
    assert_eq!(directory.holding(), Holding::default());
}

#[test]
fn v4_only_what_another_node_has_is_deleted_after_a_week() {
    let root = tempfile::tempdir().unwrap();
    let directory = VolumeDir::new(root.path(), "db");
    directory.make().unwrap();
    let [moved, diverged] = [true, false].map(|moved| {
        directory.adopt(7).unwrap();
        fs::write(directory.data().join("rows"), "1").unwrap();
        directory.hold().unwrap();
        assert!(!directory.live.exists());
        assert_eq!(directory.holding().mark, Some(7));
        let place = directory.set_aside(moved).unwrap().unwrap();
        assert_eq!(directory.holding(), Holding::default());
        place.join("rows")
    });
    let after = |days: u64| clock::unix_millis() + Duration::from_millis(days * 86_400_000);
    directory.expire(after(6)).unwrap();
    assert!(moved.exists());
    directory.expire(after(8)).unwrap();
    assert!(!moved.exists() && diverged.exists());
}
