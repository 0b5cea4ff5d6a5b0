import Foundation

/// The repository's maintained source and documentation files.
enum Repository {
    static let root = URL(filePath: #filePath).appending(path: "../../../..").standardized

    private static let folders = [
        "Sources", "Tests", "Examples", "Benchmarks", "Scripts", "docs", "deploy", ".ci", "Template",
    ]
    private static let files = [
        "Package.swift", "Makefile", "README.md", "CONTRIBUTING.md", ".swift-format", ".editorconfig",
        ".gitignore", "CHANGELOG.md", "SECURITY.md",
    ]
    private static let textExtensions = [
        "swift", "c", "h", "md", "sh", "yml", "yaml", "json", "modulemap", "css", "js", "ts",
    ]

    /// The folders that are not checked, because they contain third-party, generated or frozen code.
    private static let excludedFolders: Set = ["node_modules", "results", "Released"]

    private static let cachedSources: Result<[SourceText], any Error> = Result { try readSources() }

    static func sources() throws -> [SourceText] { try cachedSources.get() }

    private static func readSources() throws -> [SourceText] {
        var paths = files.filter {
            FileManager.default.fileExists(atPath: root.appendingPathComponent($0).path)
        }
        for folder in folders { paths += listing(folder) }
        return try paths.map { try SourceText(root: root, path: $0) }
    }

    private static func listing(_ folder: String) -> [String] {
        let url = root.appendingPathComponent(folder)
        guard let walk = FileManager.default.enumerator(atPath: url.path) else { return [] }
        var paths: [String] = []
        for case let path as String in walk {
            let name = path.split(separator: "/").last.map(String.init) ?? path
            if name.hasPrefix(".") || excludedFolders.contains(name) {
                walk.skipDescendants()
                continue
            }
            let pieces = name.split(separator: ".")
            // Include files without an extension only in the script folders.
            let isText =
                pieces.count == 1
                ? ["Scripts", ".ci"].contains(folder) : textExtensions.contains(String(pieces.last ?? ""))
            var isFolder: ObjCBool = false
            let full = url.appendingPathComponent(path).path
            guard isText, FileManager.default.fileExists(atPath: full, isDirectory: &isFolder) else {
                continue
            }
            if !isFolder.boolValue { paths.append("\(folder)/\(path)") }
        }
        return paths
    }
}
