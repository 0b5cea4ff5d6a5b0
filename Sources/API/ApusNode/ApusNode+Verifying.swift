import Apus
import ApusBase
import ApusRuntime

/// A stored run whose history is incompatible with a program.
public struct IncompatibleRun: Hashable, Sendable, CustomStringConvertible {
    /// The actor's address.
    public var actor: String
    /// The reason why the run is incompatible with the code.
    public var reason: String

    public var description: String { "\(actor): \(reason)" }
}

extension ApusNode {
    /// Replays saved runs without side effects, and returns the runs that would stall or fail.
    ///
    /// ```swift
    /// let incompatible = try await ApusNode.incompatibleRuns(of: Shop(), file: "Tests/runs.jsonl")
    /// #expect(incompatible.isEmpty)
    /// ```
    /// - Parameters:
    ///   - registry: The code to check.
    ///   - file: The path of a file that `apus runs save` wrote.
    public static func incompatibleRuns(
        of registry: some Registry, file: String
    ) async throws -> [IncompatibleRun] {
        try await checkSavedRuns(registry, file).incompatible
    }

    private static func checkSavedRuns(
        _ registry: some Registry, _ file: String
    ) async throws -> (count: Int, incompatible: [IncompatibleRun]) {
        let kinds = try RegistryReader.kinds(of: registry)
        var incompatible: [IncompatibleRun] = []
        var count = 0
        try await SavedRunFile(path: file).forEach(with: kinds) { run, checker in
            count += 1
            let reason = try await checker.problems(of: run).joined(separator: "; ")
            guard !reason.isEmpty else { return }
            incompatible.append(IncompatibleRun(actor: run.address.description, reason: reason))
        }
        return (count, incompatible)
    }

    /// Prints the incompatible runs in the file, and returns whether there are none.
    static func verify(_ registry: some Registry, _ file: String) async throws -> Bool {
        let (count, incompatible) = try await checkSavedRuns(registry, file)
        for mismatch in incompatible { print(mismatch) }
        let summary = incompatible.isEmpty ? "all compatible" : "\(incompatible.count) incompatible"
        print("\(count) checked:", summary)
        return incompatible.isEmpty
    }
}
