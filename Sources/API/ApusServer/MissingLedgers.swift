import ApusStorage
import Logging

/// Announces that a starting node cannot detect every write that its disk has dropped (D290).
enum MissingLedgers {
    static func announce(in store: PartitionStore, logger: Logger) {
        let count: Int = store.damage.partitionsLackingLedger.count
        guard count > 0 else { return }
        logger.notice(
            """
            found no page ledger for \(count) of the state stores, which is normal after a crash, a restore \
            or an upgrade; page checksums still apply, but this node cannot detect an earlier write that its \
            disk silently dropped
            """)
    }
}
