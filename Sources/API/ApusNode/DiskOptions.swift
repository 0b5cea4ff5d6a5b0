import ArgumentParser

/// The flags that set how much disk space the node keeps free.
struct DiskOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            Reject new data while the disk has less free space than this; 0 never rejects (default: a tenth \
            of the disk, at most 1024). Environment: APUS_DISK_RESERVE_MIB.
            """, valueName: "MiB"))
    var diskReserveMib: Int?

    func validate() throws { _ = try reserveBytes }

    var reserveBytes: Int? {
        get throws {
            guard let size = try ServeCommand.number(diskReserveMib, "APUS_DISK_RESERVE_MIB") else {
                return nil
            }
            guard 0...(1 << 30) ~= size else {
                throw ValidationError("--disk-reserve-mib is \(size); expected 0 to \(1 << 30)")
            }
            return size << 20
        }
    }
}
