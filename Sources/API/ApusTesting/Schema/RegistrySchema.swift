import Apus
import ApusRuntime
import Foundation

/// Detects changes to a registry that would break stored data or clients, without a running node.
public enum RegistrySchema {
    private struct InvalidFile: Error, CustomStringConvertible { let description: String }

    /// Compares a registry with its description in a file, and explains each breaking change and its remedy.
    ///
    /// ```swift
    /// @Test func changesAreCompatible() async throws {
    ///     for change in try await RegistrySchema.breakingChanges(in: Shop()) { Issue.record("\(change)") }
    /// }
    /// ```
    ///
    /// If there is no breaking change, this method creates or updates the file. Commit it. To accept breaking
    /// changes, run the test once with `APUS_ACCEPT_SCHEMA=1`. Declarations that Apus would ignore, such as a
    /// hook with a wrong signature, are always returned.
    /// - Parameters:
    ///   - registry: The code to check.
    ///   - file: The path of the description. A relative path starts at the package that contains `caller`.
    ///   - caller: The source file of the test.
    /// - Throws: An error if the registry is invalid, or if the file cannot be read or written.
    public static func breakingChanges(
        in registry: some Registry, file: String = "apus-schema.json", caller: String = #filePath
    ) async throws -> [String] {
        let kinds = try RegistryReader.kinds(of: registry)
        ReflectionChecks.printWarnings()
        let url = file.hasPrefix("/") ? URL(filePath: file) : packageRoot(of: caller).appending(path: file)
        let isAccepted = ProcessInfo.processInfo.environment["APUS_ACCEPT_SCHEMA"] == "1"
        let recorded = isAccepted ? nil : try read(url)
        let (current, changes) = await KindReader.withStoredShapes { shape in
            let schemas = Dictionary(uniqueKeysWithValues: kinds.map { ($0.name, KindSchema($0, shape)) })
            let changes: [String] = (recorded ?? [:]).sorted { $0.key < $1.key }.flatMap { name, entries in
                let found = schemas[name].map { SchemaComparison(from: entries, to: $0).breakingChanges }
                return (found ?? [ReplayChecker.missingKind(name).reason]).map { "\(name): \($0)" }
            }
            return (schemas.mapValues(\.entries), changes)
        }
        if changes.isEmpty, current != recorded {
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
            try (encoder.encode(current) + Data("\n".utf8)).write(to: url, options: .atomic)
        }
        return changes.map { "\($0). To accept the change, run the test with APUS_ACCEPT_SCHEMA=1." }
            + NearMisses.warnings(in: registry, kinds: kinds)
    }

    private static func read(_ url: URL) throws -> [String: [String: String]]? {
        guard FileManager.default.fileExists(atPath: url.path) else { return nil }
        let data = try Data(contentsOf: url)
        do {
            return try JSONDecoder().decode([String: [String: String]].self, from: data)
        } catch {
            throw InvalidFile(
                description:
                    "\(url.path) is not a valid schema; resolve any merge conflict, or restore the file")
        }
    }

    private static func packageRoot(of source: String) -> URL {
        let folder = URL(filePath: source).deletingLastPathComponent()
        return sequence(first: folder) { $0.pathComponents.count > 1 ? $0.deletingLastPathComponent() : nil }
            .first { FileManager.default.fileExists(atPath: $0.appending(path: "Package.swift").path) }
            ?? folder
    }
}
