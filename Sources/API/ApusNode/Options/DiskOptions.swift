import ApusServer

/// The settings for the disk space that the node keeps free.
enum DiskOptions: SettingGroup {
    static let settings: [Setting] = [
        Setting(
            "--disk-reserve-mib", .number("MiB", in: 0...(1 << 30)),
            variables: [.value("APUS_DISK_RESERVE_MIB")],
            help: """
                Reject new data while the disk has less free space than this; 0 never rejects (default: a \
                tenth of the disk, at most 1024).
                """
        ) { $0.node.diskReserveBytes = $1 << 20 }
    ]
}
