import ApusBase
import ApusServer

/// The settings for the data directory's partitions, and the disk space that the node keeps free.
enum DiskOptions: SettingGroup {
    static let settings: [Setting] = [
        Setting(
            "--disk-reserve-mib", .number("MiB", in: 0...(1 << 30)),
            variables: [.value("APUS_DISK_RESERVE_MIB")],
            help: """
                Reject new data while the disk has less free space than this; 0 never rejects (default: a \
                tenth of the disk, at most 1024).
                """
        ) { $0.node.diskReserveBytes = $1 << 20 },
        Setting(
            "--partitions",
            .parsed("number", expected: "a power of two from 1 to 65536") { text in
                Int(text).flatMap { HashRing(partitionCount: $0, seed: (0, 0))?.partitionCount }
            }, variables: [.value("APUS_PARTITIONS")],
            help: """
                The number of partitions of a new single node, a power of two (default: 256). It cannot be \
                changed later, even if the node becomes a cluster.
                """
        ) { $0.node.partitionCount = $1 },
    ]
}
