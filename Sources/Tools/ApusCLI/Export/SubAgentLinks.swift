import ApusBase
import ApusProtocol
import ApusTransport

/// The sub-agents to which an actor has delegated tasks, as the agent library stores them in `agent_links`.
///
/// A sub-agent's key is unrelated to its caller's, so a selection by key must follow these links (A79).
struct SubAgentLinks: Sendable {
    private static let pageSize: Int = 500

    /// The sub-agents that were created for one call. The key of each is the ID of its link.
    private(set) var dedicated: [ActorAddress] = []
    /// The sub-agents with a `key:`, which can also have the tasks of other actors.
    private(set) var shared: Set<ActorAddress> = []

    var isEmpty: Bool { dedicated.isEmpty && shared.isEmpty }

    init() {}

    init(of actor: any SelectedActor) async throws {
        let tables: String = "SELECT 1 FROM sqlite_master WHERE name IN ('agent_links', 'agent_callers')"
        guard try await actor.query(tables)?.rows?.count == 2 else { return }
        var lastRowID: Int64 = 0
        var rows: [[SQLValue]]
        repeat {
            let page: String = """
                SELECT rowid, id, json_extract(link, '$.address') FROM agent_links \
                WHERE rowid > \(lastRowID) ORDER BY rowid LIMIT \(Self.pageSize)
                """
            rows = try await actor.query(page)?.rows ?? []
            for row in rows { lastRowID = try add(row) }
        } while rows.count == Self.pageSize
    }

    /// Adds a link, and returns its row ID.
    private mutating func add(_ row: [SQLValue]) throws(OperatorFailure) -> Int64 {
        guard row.count == 3, case .integer(let rowID) = row[0], case .text(let id) = row[1],
            case .text(let path) = row[2], let address = ActorAddress(path: path)
        else { throw .ended("a row of agent_links is invalid") }
        if address.key.parts == [id] {
            dedicated.append(address)
        } else {
            shared.insert(address)
        }
        return rowID
    }

    /// Names the shared sub-agents, which no command follows.
    static func warn(ofShared addresses: Set<ActorAddress>) {
        guard !addresses.isEmpty else { return }
        Console.printError(
            """
            warning: these sub-agents have tasks of the selected actors, but are skipped because other \
            actors can share their keys: \(addresses.sorted().map(\.description).joined(separator: ", "))
            """)
    }
}
