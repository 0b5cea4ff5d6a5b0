import ApusBase
import ApusGateway
import ApusStorage
import Foundation
import Logging

/// Divides the limit on open files, so that state stores, client connections and a reserve together fit it.
struct FileBudget: Sendable {
    /// An idle node without actors uses almost this many files.
    private static let limitMin: Int = 32
    private static let filesPerStore: Int = 2
    private static let filesPerEventLoop: Int = 3

    let limit: Int
    /// The files for the journal, event loops, peers, outgoing calls, and stores that are about to be closed.
    /// Nothing confines outgoing calls or user code to it.
    let reserve: Int
    let isReserveReduced: Bool
    let connectionsMax: Int
    let storesMax: Int
    /// The files beyond all wanted connections; negative if those do not fit.
    private let spareFiles: Int

    /// If both demands cannot be met, stores and connections may each use half of the available files.
    init(limit: Int, eventLoopCount: Int, wantedStores: Int, wantedConnections: Int) throws(SetupError) {
        guard limit >= Self.limitMin else { throw SetupError(Self.advice(for: limit)) }
        self.limit = limit
        let wantedReserve: Int = min(512, 96 + limit / 8) + eventLoopCount * Self.filesPerEventLoop
        reserve = min(wantedReserve, limit / 4 * 3)
        isReserveReduced = reserve < wantedReserve
        let available: Int = limit - reserve
        let storeFiles: Int = min(wantedStores * Self.filesPerStore, available / 2)
        connectionsMax = min(wantedConnections, available - storeFiles)
        storesMax = (available - connectionsMax) / Self.filesPerStore
        spareFiles = limit - wantedConnections
    }

    /// Sets how many state stores stay open. A cluster member can have thousands, so it also uses spare files
    /// as far as `storage.memoryBytes` allows.
    func limitOpenStores(of storage: inout StoreConfiguration) {
        if storage.memberIdentity != nil {
            storage.raiseOpenStoreLimit(spareFiles: spareFiles, memoryBytes: storage.memoryBytes)
        }
        storage.openStateStoresMax = min(storage.openStateStoresMax, storesMax)
    }

    /// Raises the process's limit as far as possible, and divides it.
    static func ofProcess(wantedStores: Int, gateway: GatewayConfiguration, logger: Logger) throws -> Self {
        let budget = try FileBudget(
            limit: OpenFiles.raiseLimit(),
            eventLoopCount: gateway.threadCount + ProcessInfo.processInfo.activeProcessorCount,
            wantedStores: wantedStores, wantedConnections: gateway.connectionsMax)
        if budget.isReserveReduced {
            logger.warning("\(advice(for: budget.limit))")
        } else if budget.storesMax < wantedStores {
            let shares: String = "\(budget.storesMax) open stores and \(budget.connectionsMax) connections"
            logger.notice("the limit of \(budget.limit) open files allows only \(shares)")
        }
        return budget
    }

    private static func advice(for limit: Int) -> String {
        "the limit of \(limit) open files is too low; raise it with `ulimit -n` or `LimitNOFILE`"
    }
}
