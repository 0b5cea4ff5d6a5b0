import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusStorage
import Foundation

/// Stored data in which a new program has a finding. The deployed program checks the same data, to show
/// whether the deploy causes the finding (W140).
struct DeploySample: Codable {
    struct Item: Codable {
        let space: UInt8
        let id: Data
        let body: Data
    }

    enum Content: Codable {
        case actor(header: SavedRun, wakeAt: UInt64?, items: [Item])
        case message(encoded: Data)
    }

    /// The large data that no finding depends on.
    private static let omittedSpaces: Set<ItemSpace> = [
        .page, .stream, .blob, .blobChunk, .deduplication, .queueIndex, .owedRollback,
    ]

    let content: Content

    init(_ message: ActorMessage) { content = .message(encoded: Data(message.encoded())) }

    init(_ copy: ActorCopy) throws {
        var items: [Item] = []
        for space in ItemSpace.allCases where !Self.omittedSpaces.contains(space) {
            items += try copy.items(in: space).map {
                Item(space: space.rawValue, id: Data($0.id), body: Data($0.body))
            }
        }
        content = .actor(header: SavedRun(copy.row, copy.clusterID), wakeAt: copy.row.wakeAt, items: items)
    }

    /// Whether the actor is parked or quarantined, so that a node must not run its code.
    var isHalted: Bool {
        guard case .actor(let header, _, _) = content else { return false }
        return (try? header.row.runRecord())?.parking != nil
    }

    /// Returns the identities of the findings that `kinds` have in this data.
    func identities(in kinds: [any ActorKindDefinition]) async throws -> [String] {
        switch content {
        case .message(let encoded):
            let message = try ActorMessage.decode(Array(encoded))
            let found = try await KindReader.contained { DeployCheckRun.findings(of: message, kinds) }
            return found?.compactMap { $0.digest(in: message.target) } ?? []
        case .actor(let header, let wakeAt, let items):
            var actor: StoredActor = try header.row
            actor.wakeAt = wakeAt
            var spaces: [ItemSpace: [StoredItem]] = [:]
            for item in items {
                guard let space = ItemSpace(rawValue: item.space) else { continue }
                spaces[space, default: []].append(StoredItem(id: Array(item.id), body: Array(item.body)))
            }
            let copy = ActorCopy(actor, cluster: try header.clusterID, items: spaces)
            let found = try await ReplayChecker(kinds, cluster: copy.clusterID).findings(of: copy)
            return found.compactMap { $0.digest(in: actor.address) }
        }
    }
}

extension DeployFinding {
    /// A short form of the finding's identity.
    func digest(in actor: ActorAddress) -> String? {
        identity(in: actor).map { XXH64.hash(Array($0.utf8)).hexadecimal(digits: 16) }
    }
}
