import Foundation

/// Searches the source of workflows for a few mistakes. Deprecated: pass values to steps as `input:`.
public enum WorkflowSource {
    /// Finds values that steps capture, but that a replay changes or loses.
    ///
    /// The check reads each function that has an `inout Workflow` parameter. It reports a constant that comes
    /// from `UUID()`, the clock or a random number, and a property of a local object that one step changes
    /// and later code reads. It does not follow values into or out of other functions.
    /// - Parameters:
    ///   - folder: The folder of the Swift files. A relative path starts at the package's root.
    ///   - caller: A file in the package.
    /// - Returns: The file, line and remedy of each mistake.
    /// - Throws: An error if the folder or one of its Swift files cannot be read.
    @available(*, deprecated, message: "the scan misses most mistakes; pass values to steps as `input:`")
    public static func unrecordedCaptures(
        in folder: String = "Sources", caller: String = #filePath
    ) throws -> [String] {
        try unrecordedCaptures(inFolder: folder, caller: caller)
    }

    package static func unrecordedCaptures(
        inFolder folder: String, caller: String = #filePath
    ) throws -> [String] {
        let base = folder.hasPrefix("/") ? URL(filePath: "/") : RegistrySchema.packageRoot(of: caller)
        let root = base.appending(path: folder)
        var files: [String: [UInt8]] = [:]
        for path in try FileManager.default.subpathsOfDirectory(atPath: root.path) {
            let file = root.appending(path: path)
            guard file.pathExtension == "swift", !file.lastPathComponent.hasPrefix(".") else { continue }
            files["\(folder)/\(path)"] = Array(try Data(contentsOf: file))
        }
        return unrecordedCaptures(inFiles: files)
    }

    package static func unrecordedCaptures(inFiles files: [String: [UInt8]]) -> [String] {
        let tokens: [String: [SourceToken]] = files.mapValues(SourceLexer.tokens)
        let classes = Dictionary(grouping: tokens.values.flatMap(ClassOutline.all), by: \.name)
        // Without type information, a name that several classes share identifies none of them.
        let unique = classes.compactMapValues { $0.count == 1 ? $0.first : nil }
        return tokens.sorted { $0.key < $1.key }.flatMap { path, tokens in
            var scan = CaptureScan(classes: unique)
            scan.findWorkflows(in: tokens)
            return scan.findings.map { "\(path):\($0)" }
        }
    }
}
