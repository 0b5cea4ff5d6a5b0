import ApusNode
import Foundation
import RogueActors
import Synchronization

/// A node whose users' code has bugs, for `ProcessTests`.
///
/// `ROGUE_MARKS` is a folder: with the file `fixed` in it the node starts with fixed code, and with `open`
/// the steps of bystanders end. `ROGUE_TURN_MILLIS` says how long a turn may take. With `ROGUE_EMBEDDED`,
/// the node is embedded and does not handle traps.
@main
struct RogueNode {
    static func main() async throws {
        let environment = ProcessInfo.processInfo.environment
        let marks = environment["ROGUE_MARKS"] ?? "."
        let isFixed = FileManager.default.fileExists(atPath: marks + "/fixed")
        let bugFix = Rogue.BugFix(isDone: isFixed, blockingSeconds: 60)
        // Only a bug needs the short limit, which a correct turn can exceed on a busy machine.
        let defaultLimit: Int = isFixed ? 30_000 : 300
        let limit = environment["ROGUE_TURN_MILLIS"].flatMap { Int($0) } ?? defaultLimit
        let rogue = Rogue(bugFix: bugFix, turnTimeout: .milliseconds(limit))
        Rogue.running.withLock { $0 = rogue }
        let registry = RogueRegistry(rogue, gate: marks + "/open")
        guard environment["ROGUE_EMBEDDED"] != nil else { return try await ApusNode.run(registry) }
        var configuration = ApusNode.Configuration(data: marks + "/data", port: 0)
        configuration.handlesTraps = false
        let node = try await ApusNode.start(registry, configuration)
        try FileHandle.standardOutput.write(contentsOf: Data("listening on 127.0.0.1:\(node.port),\n".utf8))
        try await node.run()
    }
}
