import ApusBase
import Foundation

/// Reads and writes the `--plan` file. A preview saves the selected actors in it, so that a later run with
/// `--yes` deletes only those actors.
enum DeletionPlan {
    private struct Entry: Codable {
        var kind: String
        var key: [String]
        var run: String?
        var status: String?
    }

    static func write(_ targets: [ActorSelection.Target], to path: String) throws(OperatorFailure) {
        let entries = targets.map {
            Entry(kind: $0.address.kind.name, key: $0.address.key.parts, run: $0.run, status: $0.status)
        }
        let encoded: Data
        do {
            encoded = try JSONEncoder().encode(entries)
        } catch {
            throw .ended("cannot write the plan \"\(path)\": \(error.localizedDescription)")
        }
        try OutputFile.write(Array(encoded), to: path)
    }

    static func read(_ path: String) throws(OperatorFailure) -> [ActorSelection.Target] {
        do {
            return try JSONDecoder().decode([Entry].self, from: Data(contentsOf: URL(filePath: path))).map {
                let address = try ActorAddress(kind: ActorKind($0.kind), key: ActorKey($0.key))
                return ActorSelection.Target(address: address, run: $0.run, status: $0.status)
            }
        } catch {
            throw .ended(
                "\"\(path)\" is missing or is not a plan; run the command without --yes to create it")
        }
    }
}
