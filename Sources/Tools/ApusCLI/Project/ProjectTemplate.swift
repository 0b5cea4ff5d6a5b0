import CApusTemplate
import Foundation

/// The files that `apus new` creates from `Template/project`.
package struct ProjectTemplate {
    private let name: String
    private let apus: ApusSource

    package init(name: String, apus: ApusSource) throws(ProjectError) {
        // Reject a name that collides with the Apus dependency, because SwiftPM identifies packages by
        // directory name.
        guard !["apus", apus.identity].contains(name.lowercased()) else {
            throw ProjectError(
                description: "the name \"\(name)\" is used by the Apus package; choose another directory name"
            )
        }
        self.name = name
        self.apus = apus
    }

    /// The contents of each file, by its path in the project.
    package var files: [String: String] {
        var count: Int = 0
        let start: UnsafePointer<apus_template_file> = apus_template_files(&count)
        var files: [String: String] = [:]
        for file in UnsafeBufferPointer(start: start, count: count) {
            let text = String(
                decoding: UnsafeBufferPointer(start: file.bytes, count: file.count), as: UTF8.self)
            let lines: [String] = text.components(separatedBy: "\n").compactMap(render)
            files[String(cString: file.path)] = lines.joined(separator: "\n")
        }
        return files
    }

    /// Creates the project. No existing file is ever overwritten.
    package func write(to folder: URL) throws(ProjectError) {
        let existing = (try? FileManager.default.contentsOfDirectory(atPath: folder.path)) ?? []
        guard existing.allSatisfy({ $0 == ".git" || $0 == ".DS_Store" }) else {
            throw ProjectError(description: "\(folder.path) is not empty; choose a new or empty directory")
        }
        do {
            for (path, text) in files {
                let file = folder.appendingPathComponent(path)
                try FileManager.default.createDirectory(
                    at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
                try Data(text.utf8).write(to: file, options: .withoutOverwriting)
                if text.hasPrefix("#!") {
                    try FileManager.default.setAttributes([.posixPermissions: 0o755], ofItemAtPath: file.path)
                }
            }
        } catch {
            throw ProjectError(description: "cannot write to \(folder.path): \(error.localizedDescription)")
        }
    }

    /// Substitutes the project name and the Apus dependency into a template line. Returns nil to omit the
    /// line. Keep this in sync with `Scripts/new-project`.
    private func render(_ line: String) -> String? {
        if line.contains(#".package(name: "apus""#) {
            return "        .package(\(apus.requirement), traits: [])"
        }
        if line.contains(#"package: "apus""#) {
            return line.replacing(#""apus""#, with: apus.packageName.debugDescription)
        }
        if line.contains(#""starter""#) { return line.replacing(#""starter""#, with: name.debugDescription) }
        if line == "# starter" { return "# \(name)" }

        guard case .path(let path) = apus else {
            let checkoutMarkers: [String] = ["../..", "APUS_SOURCE", "--from=apus", "additional_contexts"]
            return checkoutMarkers.contains { line.contains($0) } ? nil : line
        }
        // Escape the path for a single-quoted YAML string, and escape `$` to prevent Compose interpolation.
        let quoted: String = path.doubling("'", "$")
        return line.replacing("../..", with: line.contains("'../..'") ? quoted : path)
    }
}
