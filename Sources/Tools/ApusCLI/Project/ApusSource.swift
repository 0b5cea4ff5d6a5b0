import ApusBase
import Foundation

/// The reason that a project cannot be created.
package struct ProjectError: Error, Hashable, CustomStringConvertible {
    package var description: String
}

/// The source of a new project's Apus dependency: a local checkout or a Git repository.
package enum ApusSource: Hashable, Sendable {
    /// The path of a checkout.
    case path(String)
    case repository(url: String, branch: String?)

    /// Parses a Git URL or a path. If `location` is `nil`, uses the checkout that this program was built
    /// from.
    package init(_ location: String?, branch: String? = nil) throws(ProjectError) {
        let location = location?.trimmingCharacters(in: .whitespacesAndNewlines)
        // Also accept scp-style URLs, such as git@host:owner/apus.git.
        if let location, location.contains("://") || location.prefix(while: { $0 != "/" }).contains(":") {
            self = .repository(url: location, branch: branch)
            return
        }
        guard branch == nil else { throw ProjectError(description: "--branch requires a Git URL in --apus") }
        let folder = location.map { URL(fileURLWithPath: NSString(string: $0).expandingTildeInPath) }
        let path = (folder ?? Self.ownCheckout).standardizedFileURL.path
        guard FileManager.default.fileExists(atPath: path + "/Sources/API/Apus") else {
            throw ProjectError(
                description: location == nil
                    ? "cannot find the Apus source; pass its Git URL or local path with --apus"
                    : "\(path) is not a checkout of Apus; pass its Git URL or local path with --apus")
        }
        self = .path(path)
    }

    private static var ownCheckout: URL {
        (0..<5).reduce(URL(fileURLWithPath: #filePath)) { url, _ in url.deletingLastPathComponent() }
    }

    /// The name under which a manifest refers to the package's products.
    var packageName: String {
        guard case .repository(let url, _) = self else { return "apus" }
        let last = url.split { $0 == "/" || $0 == ":" }.last.map(String.init) ?? url
        return last.hasSuffix(".git") ? String(last.dropLast(4)) : last
    }

    /// The SwiftPM package identity of Apus, which is the lowercased name of its directory or repository.
    var identity: String {
        guard case .path(let path) = self else { return packageName.lowercased() }
        return NSString(string: path).lastPathComponent.lowercased()
    }

    /// The arguments of the `.package(...)` dependency on Apus in the generated manifest.
    var requirement: String {
        switch self {
        case .path(let path):
            #"name: "apus", path: Context.environment["APUS_SOURCE"] ?? \#(path.debugDescription)"#
        case .repository(let url, let branch?):
            "url: \(url.debugDescription), branch: \(branch.debugDescription)"
        case .repository(let url, nil): "url: \(url.debugDescription), from: \"\(Release.version)\""
        }
    }

    /// Expresses a checkout's path relative to a project, so that the project builds on other machines.
    package func relative(to project: URL) -> ApusSource {
        guard case .path(let path) = self else { return self }
        let start: [String] = Self.resolvedComponents(of: project)
        let end: [String] = Self.resolvedComponents(of: URL(fileURLWithPath: path))
        let shared: Int = zip(start, end).prefix { $0 == $1 }.count
        let parents: [String] = Array(repeating: "..", count: start.count - shared)
        return .path((parents + end[shared...]).joined(separator: "/"))
    }

    /// Resolves the symbolic links in a path whose last components may not exist yet.
    private static func resolvedComponents(of url: URL) -> [String] {
        url.pathComponents.dropFirst().reduce(URL(fileURLWithPath: "/")) { parent, name in
            parent.appendingPathComponent(name).resolvingSymlinksInPath()
        }.pathComponents
    }
}
