import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Foundation

/// The JSON form of an `ActorCopy` with its history, its messages and its schedules.
struct SavedRun: Codable, Sendable {
    var kind: String
    var key: [String]
    var id: UInt64
    var createdAt: UInt64
    var cluster: [UInt64]
    var state: Data?
    var input: Data?
    /// The encoded `RunRecord`.
    var run: Data?
    var history: [Data]
    /// The encoded messages and schedules. Files from earlier releases have neither.
    var messages: [Data]?
    var schedules: [Data]?

    init(_ actor: StoredActor, _ cluster: ClusterID) {
        kind = actor.address.kind.name
        key = actor.address.key.parts
        id = actor.id.rawValue
        createdAt = actor.createdAt
        self.cluster = [cluster.high, cluster.low]
        state = actor.state.map { Data($0) }
        input = actor.input.map { Data($0) }
        run = actor.run.map { Data($0) }
        history = []
    }

    /// Returns the JSON of this run with the given lists, which can be encoded in pages.
    func snapshot(
        history: StoredHistory, messages: [[UInt8]], schedules reader: ScheduleReader
    ) throws -> HistorySnapshot {
        func list<Item>(
            _ items: [Item], encoding encode: @escaping (Item) throws -> [UInt8]
        ) -> HistorySnapshot.Member {
            .list(count: items.count) { Payload("\"\(Data(try encode(items[$0])).base64EncodedString())\"") }
        }
        var values = Payload(try jsonLine()).members ?? [:]
        values["history"] = nil
        var members: [(name: String, member: HistorySnapshot.Member)] = []
        for name in values.keys.sorted() { members.append((name, .value(values[name]))) }
        members.append(("history", list(history.entries) { try history.whole($0).encoded() }))
        members.append(("messages", list(messages) { $0 }))
        members.append(("schedules", list(reader.sortedByName) { try reader.whole($0).encoded() }))
        return HistorySnapshot(members: members)
    }

    var clusterID: ClusterID {
        get throws {
            guard cluster.count == 2 else {
                throw StoreError.damaged(what: "a saved run", detail: "the cluster ID is missing")
            }
            return ClusterID(high: cluster[0], low: cluster[1])
        }
    }

    func jsonLine() throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return [UInt8](try encoder.encode(self))
    }

    var row: StoredActor {
        get throws {
            let address = ActorAddress(kind: try ActorKind(kind), key: try ActorKey(key))
            return StoredActor(
                id: ActorID(rawValue: id), address: address, createdAt: createdAt,
                state: state.map { Array($0) }, run: run.map { Array($0) }, input: input.map { Array($0) },
                wakeAt: nil)
        }
    }

    fileprivate var items: [ItemSpace: [StoredItem]] {
        get throws {
            let entries: [StoredItem] = try history.map { entry in
                let body = Array(entry)
                return StoredItem(
                    id: TurnOperation.itemID(try HistoryEntry.decode(body).sequence), body: body)
            }
            // Use placeholder IDs, because an encoded message or schedule contains its own identifier.
            // Messages are read in pages, so theirs must increase.
            let queued = (messages ?? []).enumerated().map { offset, body in
                StoredItem(id: TurnOperation.itemID(UInt64(offset)), body: Array(body))
            }
            let scheduled = (schedules ?? []).map { StoredItem(id: [0], body: Array($0)) }
            return [.history: entries, .message: queued, .schedule: scheduled]
        }
    }
}

extension ActorCopy {
    /// Decodes and validates one line of the file that `apus runs save` writes.
    package init(savedRun line: String) throws {
        let saved = try JSONDecoder().decode(SavedRun.self, from: Data(line.utf8))
        self.init(try saved.row, cluster: try saved.clusterID, items: try saved.items)
        _ = try record
    }
}
