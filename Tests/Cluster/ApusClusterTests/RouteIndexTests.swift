import ApusBase
import ApusClusterCore
import ApusProtocol
import Synchronization
import Testing

@testable import ApusCluster

@Suite("Routing updates for clients")
struct RouteIndexTests {
    private static let localNode = NodeID(rawValue: 1)

    /// Returns three successive maps. In `before`, node 1 owns both partitions. In `copied`, node 2 has a
    /// replica of the second partition, and in `after`, node 2 owns that partition.
    private static func history() throws -> (before: ClusterMap, copied: ClusterMap, after: ClusterMap) {
        var history = try MapHistory()
        for number in 0..<2 { try history.promote(number, to: 1) }
        try history.join(2)
        let before = try history.map
        try history.replicate(1, to: 2)
        let copied = try history.map
        try history.declareDown(1)
        try history.promote(1, to: 2)
        return (before, copied, try history.map)
    }

    private static func owners(_ map: RoutingMap?) -> [PartitionID: UInt64] {
        Dictionary(uniqueKeysWithValues: (map?.entries ?? []).map { ($0.partition, $0.owner?.rawValue ?? 0) })
    }

    @Test("A60: a client gets a delta for a known version, and the full map otherwise")
    func knownVersionGetsDelta() throws {
        let (before, copied, after) = try Self.history()
        var index = RouteIndex()
        #expect(index.routes(after: nil, sourceNode: Self.localNode) == nil && !index.hasChanges(after: nil))
        index.publish(before)
        let all = [PartitionID(0): 1, PartitionID(1): 1] as [PartitionID: UInt64]
        for version in [nil, 0, before.version.rawValue - 1] {
            #expect(Self.owners(index.routes(after: version, sourceNode: Self.localNode)) == all)
            #expect(index.hasChanges(after: version))
        }
        let whole = try #require(index.routes(after: nil, sourceNode: Self.localNode))
        #expect(whole.nodes.map(\.address) == ["c1:1", "c2:1"] && whole.sourceNode == Self.localNode)
        #expect(whole.version == before.version.rawValue && whole.ring == MapHistory.ring)
        // An additional replica does not affect routing.
        index.publish(copied)
        #expect(!index.hasChanges(after: before.version.rawValue))
        index.publish(after)
        #expect(index.hasChanges(after: before.version.rawValue))
        let news = try #require(index.routes(after: before.version.rawValue, sourceNode: Self.localNode))
        #expect(Self.owners(news) == [PartitionID(0): 0, PartitionID(1): 2])
        #expect(news.nodes.map(\.address) == ["c2:1"])
        #expect(Self.owners(index.routes(after: after.version.rawValue, sourceNode: Self.localNode)).isEmpty)
    }

    @Test("A long poll returns on a map change, a timeout or cancellation")
    func longPollEndsOnChangeOrTimeout() async throws {
        let (before, _, after) = try Self.history()
        let mapCache = MapCache()
        mapCache.publish(before)
        let version = before.version.rawValue
        async let news = mapCache.routes(after: version, within: .seconds(60), sourceNode: Self.localNode)
        try await withTimeout("the question to wait") {
            while mapCache.routeIndex.withLock({ $0.waiters.isEmpty }) { await Task.yield() }
        }
        mapCache.publish(after)
        #expect(await news?.version == after.version.rawValue)
        let late = after.version.rawValue
        let nothing = await mapCache.routes(after: late, within: .milliseconds(1), sourceNode: Self.localNode)
        #expect(nothing?.entries.isEmpty == true)
        let left = Task {
            await mapCache.routes(after: late, within: .seconds(60), sourceNode: Self.localNode)
        }
        left.cancel()
        #expect(await left.value?.entries.isEmpty == true)
        #expect(mapCache.routeIndex.withLock { $0.waiters.isEmpty })
    }
}
