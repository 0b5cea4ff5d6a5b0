import ApusBase
import ApusStorage
import Logging

/// Logs the state stores in which the node cannot detect every write that its disk drops (D290).
enum LedgerGapLog {
    static func attach(to store: PartitionStore, logger: Logger) {
        store.damage.observeLedgerGaps { gap, partitions in
            switch gap {
            case .missing:
                logger.notice(
                    """
                    found no page ledger for \(partitions.count) of the state stores, which is normal after \
                    a crash, a restore or an upgrade; page checksums still apply, but this node cannot \
                    detect an earlier write that its disk silently dropped
                    """)
            case .outgrown:
                for partition in partitions {
                    logger.warning(
                        """
                        the state store of partition \(partition.rawValue) exceeds the \
                        \(PageLedger.coveredBytesMax >> 30) GiB that its page ledger covers; page checksums \
                        still apply, but this node cannot detect a silently dropped write beyond that size
                        """)
                }
            }
        }
    }
}
