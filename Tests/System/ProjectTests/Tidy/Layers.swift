import Foundation

/// The layer of each source folder, and the imports that each layer allows. See modules.md.
enum Layers {
    enum Layer: Comparable {
        case system, values, core, driver, authoring, host, client, program

        /// Whether code in this layer may import a module of the other layer.
        func mayImport(_ other: Layer) -> Bool {
            switch self {
            case .core: [.values, .core].contains(other)
            case .authoring: [.values, .core, .authoring].contains(other)
            case .client: [.values, .core, .authoring, .client].contains(other)
            default: other <= self
            }
        }
    }

    /// The modules in each layer. A subfolder is listed only if its layer differs from its module's layer.
    private static let folders: [Layer: [String]] = [
        .values: ["ApusBase", "ApusProtocol/Encoding"],
        .core: [
            "ApusActorCore", "ApusClusterCore", "ApusProtocol", "ApusReplicationCore", "ApusWorkflowCore",
            "ApusGateway/Session", "ApusTransport/Routing",
        ],
        .driver: [
            "ApusClientTLS", "ApusCrypto", "ApusMesh", "ApusStorage", "ApusTLS", "ApusTransport",
            "ApusExecutor", "ApusProtocol/ReplyChannels", "ApusServer/JWT",
        ],
        .authoring: ["Apus", "ApusModels", "ApusTracing", "ApusProviders/Wire"],
        .host: [
            "ApusAgents", "ApusCluster", "ApusGateway", "ApusHTTP", "ApusProviders", "ApusRuntime",
            "ApusActorData", "ApusBackup", "ApusS3", "ApusServer",
        ],
        .client: ["ApusClient"],
        .program: ["ApusCLI", "ApusCommand", "ApusLoad", "ApusNode", "ApusTesting"],
    ]

    /// An exception to `mayImport`: the client layer may import this one module from the driver layer.
    private static let clientTransport = (Layer.client, "ApusTransport")

    /// The modules that a core must not import, because cores perform no I/O and have no shared state.
    private static let modulesForbiddenInCores = [
        "Foundation", "FoundationEssentials", "FoundationNetworking", "Logging", "Dispatch",
        "Synchronization", "Glibc", "Darwin", "Musl",
    ]
    /// The words that a core must not use. The last three name drivers that share a module with a core, so
    /// the import check would miss them.
    private static let wordsForbiddenInCores = [
        "await", "Date(", "ContinuousClock", "SuspendingClock", "Task.sleep", "SystemRandomNumberGenerator",
        "ReplyChannel", "NodeDialer", "HTTPCaller",
    ]

    private static func layer(of folder: String) -> Layer? {
        folder.hasPrefix("CApus") ? .system : folders.first { $0.value.contains(folder) }?.key
    }

    static func violations(in source: SourceText) -> [RuleViolation] {
        guard let target = source.target, source.isSwift else { return [] }
        guard let layer = layer(of: source.subfolder) ?? layer(of: target) else {
            return [RuleViolation(source, 0, "Layers.swift assigns no layer to \(target)")]
        }
        var violations: [RuleViolation] = []
        for (line, module) in imports(of: source) {
            if let other = Self.layer(of: module), !layer.mayImport(other), (layer, module) != clientTransport
            {
                violations.append(
                    RuleViolation(source, line, "\(target) (\(layer)) imports \(module) (\(other))"))
            }
            if layer == .core, modulesForbiddenInCores.contains(module) || module.hasPrefix("NIO") {
                violations.append(RuleViolation(source, line, "a core imports \(module)"))
            }
        }
        guard layer == .core else { return violations }
        for word in Self.wordsForbiddenInCores {
            violations += source.codeLines(with: word).map {
                RuleViolation(source, $0, "a core uses \(word)")
            }
        }
        for line in source.codeLines(with: ".random(") where !source.codeContains("using:", line: line) {
            violations.append(RuleViolation(source, line, "a core uses the system's randomness"))
        }
        return violations
    }

    /// Returns the modules that a module imports, directly or through other modules.
    static func dependencies(of module: String, in sources: [SourceText]) -> Set<String> {
        var direct: [String: Set<String>] = [:]
        for source in sources where source.isSwift {
            guard let target = source.target else { continue }
            direct[target, default: []].formUnion(imports(of: source).map(\.module))
        }
        var found: Set<String> = []
        var pending: [String] = [module]
        while let next = pending.popLast() {
            pending += direct[next, default: []].filter { found.insert($0).inserted }
        }
        return found
    }

    /// The modules that a file imports, with their lines.
    static func imports(of source: SourceText) -> [(line: Int, module: String)] {
        source.codeLines(with: "import").compactMap { line in
            var words = String(decoding: source.code[line], as: UTF8.self).split(separator: " ")[...]
            while let word = words.first, word != "import" {
                let access = ["public", "package", "internal", "fileprivate", "private"]
                guard word.hasPrefix("@") || access.contains(String(word)) else { return nil }
                words = words.dropFirst()
            }
            words = words.dropFirst()
            let kinds = ["struct", "class", "enum", "protocol", "func", "var", "let", "typealias"]
            if let kind = words.first, kinds.contains(String(kind)) { words = words.dropFirst() }
            return words.first?.split(separator: ".").first.map { (line, String($0)) }
        }
    }
}
