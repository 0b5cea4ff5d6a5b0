// swift-tools-version: 6.2
import PackageDescription

/// Adds the tests of `make test-system`, their fixtures and the benchmarks.
let includesSystemTier: Bool = Context.environment["APUS_SYSTEM_TESTS"] == "1"
/// The only test target to declare, for `make test MODULE=NAME`. SwiftPM builds all declared tests together.
let selectedTests: String = Context.environment["APUS_TEST_TARGET"] ?? ""
/// Swift Build lets a test target depend on another one only from Swift 6.4.
let usesSwiftBuild: Bool = Context.environment["APUS_BUILD_SYSTEM"] == "swiftbuild"

let settings: [SwiftSetting] = [
    .enableUpcomingFeature("ExistentialAny"), .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
]
/// For the replacement of `Array.span` on iOS 18.
let lifetimes: SwiftSetting = .enableExperimentalFeature("Lifetimes", .when(platforms: [.iOS]))
let release: BuildSettingCondition = .when(platforms: [.linux], configuration: .release)
/// For the engine's internal modules, whose exclusive access is checked at run time only in debug builds.
let engine: [SwiftSetting] = settings + [.unsafeFlags(["-enforce-exclusivity=unchecked"], release)]
/// Lets other modules inline and specialize `package` declarations, which the optimizer skips by default.
/// Only one module can use this flag, because it also exports specializations, which would collide.
let inlinable: [SwiftSetting] = engine + [.unsafeFlags(["-enable-cmo-everything"], release)]
/// For test support only. The trap tests need debug information.
let optimized: [SwiftSetting] = settings + [.unsafeFlags(["-O", "-Xfrontend", "-g"])]
/// Compiles the tests in `#if SYSTEM_TIER`, which the quick tier does not run.
let tiered: [SwiftSetting] = includesSystemTier ? settings + [.define("SYSTEM_TIER")] : settings

let argumentParser: Target.Dependency = .product(name: "ArgumentParser", package: "swift-argument-parser")
let deque: Target.Dependency = .product(name: "DequeModule", package: "swift-collections")
let heap: Target.Dependency = .product(name: "HeapModule", package: "swift-collections")
let httpClient: Target.Dependency = .product(name: "AsyncHTTPClient", package: "async-http-client")
let httpTypes: Target.Dependency = .product(name: "HTTPTypes", package: "swift-http-types")
let lifecycle: Target.Dependency = .product(name: "ServiceLifecycle", package: "swift-service-lifecycle")
let logging: Target.Dependency = .product(name: "Logging", package: "swift-log")
let metrics: Target.Dependency = .product(name: "CoreMetrics", package: "swift-metrics")
let nioCore: Target.Dependency = .product(name: "NIOCore", package: "swift-nio")
let nioHTTP1: Target.Dependency = .product(name: "NIOHTTP1", package: "swift-nio")
let nioHTTP2: Target.Dependency = .product(name: "NIOHTTP2", package: "swift-nio-http2")
let nioPosix: Target.Dependency = .product(name: "NIOPosix", package: "swift-nio")
let nioSSL: Target.Dependency = .product(name: "NIOSSL", package: "swift-nio-ssl")
let nioTLS: Target.Dependency = .product(name: "NIOTLS", package: "swift-nio")
let nioWebSocket: Target.Dependency = .product(name: "NIOWebSocket", package: "swift-nio")
let tracing: Target.Dependency = .product(name: "Tracing", package: "swift-distributed-tracing")

/// A program in `Examples`, compiled with default settings like a user's package.
func example(_ name: String, in folder: String, _ dependencies: [Target.Dependency]) -> Target {
    .executableTarget(name: name, dependencies: dependencies, path: "Examples/\(folder)")
}

/// A module in `Sources/SUBJECT`.
func module(
    _ name: String, in subject: String, _ dependencies: [Target.Dependency], _ flags: [SwiftSetting]? = nil
) -> Target {
    .target(
        name: name, dependencies: dependencies, path: "Sources/\(subject)/\(name)",
        swiftSettings: flags ?? settings)
}

/// A dependency that is compiled only with `trait`.
func optional(_ name: String, trait: String) -> Target.Dependency {
    .target(name: name, condition: .when(traits: [trait]))
}

/// A library in `Tests/Support`. It is a test target, which `swift build` skips, unless the programs of the
/// system tier need to import it, or the build system needs a library.
func support(
    _ name: String, _ dependencies: [Target.Dependency], _ flags: [SwiftSetting]? = nil,
    isForPrograms: Bool = true
) -> Target {
    let path = "Tests/Support/\(name)"
    if usesSwiftBuild || (includesSystemTier && isForPrograms) {
        return .target(name: name, dependencies: dependencies, path: path, swiftSettings: flags ?? settings)
    }
    return .testTarget(name: name, dependencies: dependencies, path: path, swiftSettings: flags ?? settings)
}

/// A program in `Tests/Support`.
func tool(_ name: String, _ dependencies: [Target.Dependency], _ flags: [SwiftSetting]? = nil) -> Target {
    .executableTarget(
        name: name, dependencies: dependencies, path: "Tests/Support/\(name)",
        swiftSettings: flags ?? settings)
}

/// The tests of a module in `Sources/SUBJECT`, of a part of `module`, or of the whole system.
func tests(
    _ name: String, of module: String? = nil, in subject: String, _ dependencies: [Target.Dependency] = []
) -> Target {
    let testedModule: [Target.Dependency] = subject == "System" ? [] : [.target(name: module ?? name)]
    return .testTarget(
        name: "\(name)Tests", dependencies: testedModule + dependencies + ["TestTiers"],
        path: "Tests/\(subject)/\(name)Tests", swiftSettings: tiered)
}

let package = Package(
    name: "apus",
    platforms: [.macOS(.v26), .iOS(.v18)],
    // Prefix each target that a product needs with `Apus`, because a dependent package cannot reuse its name.
    products: [
        .library(name: "Apus", targets: ["Apus"]),
        .library(name: "ApusNode", targets: ["ApusNode"]),
        .library(name: "ApusClient", targets: ["ApusClient", "ApusClientTLS"]),
        .library(name: "ApusHTTP", targets: ["ApusHTTP"]),
        .library(name: "ApusModels", targets: ["ApusModels"]),
        .library(name: "ApusProviders", targets: ["ApusProviders"]),
        .library(name: "ApusAgents", targets: ["ApusAgents"]),
        .library(name: "ApusTesting", targets: ["ApusTesting"]),
        .executable(name: "apus", targets: ["ApusCommand"]),
        .executable(name: "apus-load", targets: ["ApusLoad"]),
        .executable(name: "demo", targets: ["ApusDemo"]),
        .executable(name: "example-node", targets: ["ApusExampleNode"]),
        .executable(name: "chat-node", targets: ["ApusChatNode"]),
        .executable(name: "help-desk", targets: ["ApusHelpDeskNode"]),
        .executable(name: "shop-node", targets: ["ApusShopNode"]),
        .executable(name: "mock-services", targets: ["ApusMockServicesCommand"]),
        .executable(name: "scripted-model", targets: ["ApusScriptedModelServer"]),
    ],
    traits: [
        .trait(name: "TLS", description: "HTTPS and secure WebSockets in ApusClient and on the client port"),
        .trait(name: "JWT", description: "Authentication with JSON Web Tokens"),
        .default(enabledTraits: ["TLS", "JWT"]),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-collections", from: "1.6.0"),
        .package(url: "https://github.com/apple/swift-http-types", from: "1.8.0"),
        .package(url: "https://github.com/swift-server/async-http-client", from: "1.37.0"),
        .package(url: "https://github.com/apple/swift-nio-http2", from: "1.46.0"),
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.6"),
        .package(url: "https://github.com/apple/swift-distributed-tracing", from: "1.7.3"),
        .package(url: "https://github.com/apple/swift-metrics", from: "2.13.0"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
    ],
    targets: [
        // The libraries that users import, and ApusServer, which assembles a node
        module(
            "Apus", in: "API",
            ["ApusActorCore", "ApusBase", "ApusProtocol", "ApusWorkflowCore", httpTypes, logging]),
        module(
            "ApusAgents", in: "API",
            [
                "Apus", "ApusBase", "ApusModels", "ApusProtocol", "ApusProviders", "ApusTracing",
                "ApusWorkflowCore", httpTypes,
            ]),
        module(
            "ApusClient", in: "API",
            [
                "Apus", "ApusActorCore", "ApusBase", "ApusProtocol", "ApusTracing", "ApusTransport",
                "ApusWorkflowCore", logging, nioCore, nioHTTP1, nioPosix, nioWebSocket,
            ]),
        module(
            "ApusHTTP", in: "API",
            [
                "Apus", "ApusBase", "ApusProtocol", "ApusTLS", "ApusTracing", "ApusTransport", "CApusZlib",
                deque, httpClient, nioCore, nioHTTP1, nioHTTP2, nioPosix, nioSSL,
            ]),
        module("ApusModels", in: "API", ["Apus", "ApusBase", "ApusProtocol"]),
        module(
            "ApusNode", in: "API",
            [
                "Apus", "ApusBackup", "ApusBase", "ApusClientTLS", "ApusCluster", "ApusClusterCore",
                "ApusExecutor", "ApusGateway", "ApusMesh", "ApusProtocol", "ApusRuntime", "ApusS3",
                "ApusServer", "ApusTransport", "CApusTraps", argumentParser, lifecycle, logging, metrics,
                nioCore, nioPosix, nioTLS,
                optional("ApusHTTP", trait: "JWT"), optional("ApusTLS", trait: "TLS"),
            ]),
        module("ApusProviders", in: "API", ["Apus", "ApusBase", "ApusHTTP", "ApusModels"]),
        module(
            "ApusServer", in: "API",
            [
                "Apus", "ApusBackup", "ApusBase", "ApusCluster", "ApusClusterCore", "ApusCrypto",
                "ApusExecutor", "ApusGateway", "ApusMesh", "ApusProtocol", "ApusReplicationCore",
                "ApusRuntime", "ApusStorage", "ApusTransport", logging, nioHTTP1,
            ]),
        module(
            "ApusTesting", in: "API",
            [
                "Apus", "ApusActorCore", "ApusBase", "ApusClient", "ApusExecutor", "ApusGateway",
                "ApusModels", "ApusProtocol", "ApusRuntime", "ApusStorage", logging,
            ]),

        // Shared value types and system libraries
        module("ApusBase", in: "Base", ["CApusSupport"], inlinable),
        module("ApusCrypto", in: "Base", ["CApusOpenSSL"]),
        module("ApusTracing", in: "Base", ["ApusBase", "ApusProtocol", tracing]),
        .systemLibrary(
            name: "CApusOpenSSL", path: "Sources/Base/CApusOpenSSL", pkgConfig: "openssl",
            providers: [.apt(["libssl-dev"]), .brew(["openssl@3"])]),
        .target(name: "CApusSupport", path: "Sources/Base/CApusSupport"),
        .systemLibrary(name: "CApusZlib", path: "Sources/Base/CApusZlib", providers: [.apt(["zlib1g-dev"])]),

        // The actor runtime and the workflow engine
        module(
            "ApusActorCore", in: "Actors", ["ApusBase", "ApusProtocol", "ApusWorkflowCore", deque, heap],
            engine),
        module(
            "ApusActorData", in: "Actors",
            ["Apus", "ApusActorCore", "ApusBase", "ApusProtocol", "ApusStorage", "ApusWorkflowCore"], engine),
        module(
            "ApusExecutor", in: "Actors",
            ["ApusBase", "ApusProtocol", "ApusStorage", "CApusTraps", deque, logging], engine),
        module(
            "ApusRuntime", in: "Actors",
            [
                "Apus", "ApusActorCore", "ApusActorData", "ApusBase", "ApusCrypto", "ApusExecutor",
                "ApusProtocol", "ApusStorage", "ApusTracing", "ApusWorkflowCore", "CApusSupport",
                "CApusTraps", deque, heap, logging,
            ], engine),
        module("ApusWorkflowCore", in: "Actors", ["ApusBase"], engine),
        .target(name: "CApusTraps", path: "Sources/Actors/CApusTraps"),

        // The journal, the state store and actor databases
        module(
            "ApusStorage", in: "Storage",
            [
                "ApusBase", "ApusReplicationCore", "ApusWorkflowCore", "CApusSQLite", "CApusSupport",
                "CApusVFS", deque,
            ], engine),
        module(
            "ApusBackup", in: "Storage",
            [
                "ApusActorCore", "ApusActorData", "ApusBase", "ApusCrypto", "ApusProtocol",
                "ApusReplicationCore", "ApusStorage", "ApusTransport", "ApusWorkflowCore", logging,
            ]),
        module(
            "ApusS3", in: "Storage",
            [
                "ApusBackup", "ApusBase", "ApusCrypto", "ApusTransport", argumentParser,
                optional("ApusHTTP", trait: "TLS"),
            ]),
        .systemLibrary(
            name: "CApusSQLite", path: "Sources/Storage/CApusSQLite", pkgConfig: "sqlite3",
            providers: [.apt(["libsqlite3-dev"]), .brew(["sqlite"])]),
        .target(
            name: "CApusVFS", dependencies: ["CApusSQLite", "CApusSupport"],
            path: "Sources/Storage/CApusVFS"),

        // The client protocol, with its server and its transport
        module(
            "ApusClientTLS", in: "Gateway", ["ApusTransport", nioCore, optional("ApusTLS", trait: "TLS")]),
        module(
            "ApusGateway", in: "Gateway",
            [
                "ApusBase", "ApusCrypto", "ApusProtocol", "ApusTracing", "CApusInspector", "CApusOpenSSL",
                logging, nioCore, nioHTTP1, nioPosix, nioWebSocket,
            ]),
        module("ApusProtocol", in: "Gateway", ["ApusBase"], engine + [lifetimes]),
        module("ApusTLS", in: "Gateway", [nioCore, nioSSL]),
        module("ApusTransport", in: "Gateway", ["ApusBase", "ApusProtocol", nioCore, nioHTTP1, nioPosix]),
        .target(name: "CApusInspector", path: "inspector", exclude: ["pages", "README.md"]),

        // Gossip, consensus, placement and replication
        module(
            "ApusCluster", in: "Cluster",
            [
                "ApusActorCore", "ApusBase", "ApusClusterCore", "ApusExecutor", "ApusMesh", "ApusProtocol",
                "ApusReplicationCore", "ApusRuntime", "ApusStorage", logging,
            ], engine),
        module(
            "ApusClusterCore", in: "Cluster", ["ApusBase", "ApusProtocol", "ApusReplicationCore"], engine),
        module(
            "ApusMesh", in: "Cluster",
            [
                "ApusBase", "ApusClusterCore", "ApusCrypto", "ApusProtocol", "ApusStorage", "CApusLibUV",
                "CApusOpenSSL",
            ], engine),
        module("ApusReplicationCore", in: "Cluster", ["ApusBase", deque], engine),
        .systemLibrary(
            name: "CApusLibUV", path: "Sources/Cluster/CApusLibUV", pkgConfig: "libuv",
            providers: [.apt(["libuv1-dev"]), .brew(["libuv"])]),

        // Command-line programs
        module(
            "ApusCLI", in: "Tools",
            [
                "ApusActorCore", "ApusActorData", "ApusBackup", "ApusBase", "ApusClient", "ApusClientTLS",
                "ApusCrypto", "ApusMesh", "ApusProtocol", "ApusS3", "ApusStorage", "ApusTransport",
                "ApusWorkflowCore", "CApusTemplate", argumentParser, nioHTTP1,
            ]),
        .target(name: "CApusCommand", dependencies: ["CApusSQLite"], path: "Sources/Tools/CApusCommand"),
        .executableTarget(
            name: "ApusCommand", dependencies: ["ApusCLI", "CApusCommand", argumentParser],
            path: "Sources/Tools/ApusCommand",
            swiftSettings: settings),
        .executableTarget(
            name: "ApusLoad",
            dependencies: [
                "ApusBase", "ApusCLI", "ApusClient", "ApusProtocol", "ApusTransport", argumentParser,
                nioHTTP1,
            ], path: "Sources/Tools/ApusLoad", swiftSettings: settings),

        // The project template: embedded for `apus new`, and compiled like a user's package
        .target(name: "CApusTemplate", path: "Template", exclude: ["project"]),
        .target(
            name: "AppActors", dependencies: ["Apus"], path: "Template/project/Sources/AppActors",
            packageAccess: false),
        .executableTarget(
            name: "TemplateApp", dependencies: ["AppActors", "ApusNode"],
            path: "Template/project/Sources/App", packageAccess: false),
        .testTarget(
            name: "TemplateTests", dependencies: ["AppActors", "ApusTesting"],
            path: "Template/project/Tests/AppTests", packageAccess: false),

        // Examples
        .target(
            name: "ApusExampleActors", dependencies: ["Apus", "ApusAgents", "ApusBase", "ApusHTTP"],
            path: "Examples/Actors"),
        example("ApusExampleNode", in: "ExampleNode", ["ApusNode", "ApusExampleActors"]),
        example("ApusChatNode", in: "Chat/Node", ["ApusAgents", "ApusNode", "ApusExampleActors"]),
        example(
            "ApusHelpDeskNode", in: "HelpDesk/Backend",
            ["ApusAgents", "ApusHTTP", "ApusNode", "ApusExampleActors"]),
        example("ApusShopNode", in: "Shop", ["ApusHTTP", "ApusNode"]),
        example("ApusMockServicesCommand", in: "MockServices", ["ApusOutsideWorldServer", argumentParser]),
        .testTarget(
            name: "ExampleTests", dependencies: ["ApusTesting", "ApusChatNode", "ApusExampleActors"],
            path: "Examples/Tests"),

        // The demo of `make run`, which must not depend on a slow library, and its mock services
        .executableTarget(
            name: "ApusDemo",
            dependencies: [
                "Apus", "ApusBase", "ApusClusterCore", "ApusGateway", "ApusProtocol", "ApusServer",
                "ApusTransport", "ApusOutsideWorldServer", logging, nioHTTP1,
            ], path: "Examples/Demo", swiftSettings: settings),
        .target(
            name: "ApusOutsideWorldServer", dependencies: ["ApusBase", nioCore, nioHTTP1, nioPosix],
            path: "Examples/OutsideWorldServer", swiftSettings: settings),

        // Test support: mock services, fault injection, the simulator and nodes for tests
        .target(name: "CFaultyDisk", dependencies: ["CApusSQLite"], path: "Tests/Support/CFaultyDisk"),
        .target(name: "CTestParallelism", path: "Tests/Support/CTestParallelism"),
        .target(
            name: "ApusStubServer", dependencies: [nioCore, nioHTTP1, nioPosix],
            path: "Tests/Support/StubServer", swiftSettings: settings),
        support("TestTiers", ["CTestParallelism"], tiered, isForPrograms: false),
        support("FaultyDisk", ["ApusStorage", "CFaultyDisk"]),
        support("RogueActors", ["Apus"], optimized),
        support(
            "Simulator", ["ApusClusterCore", "ApusGateway", "ApusRuntime", "ApusTransport", "FaultyDisk"]),
        support(
            "TestSupport", ["ApusProtocol", "CApusOpenSSL", "ApusStubServer", nioCore, nioPosix, tracing]),
        support("WorkflowTrials", ["ApusRuntime", "ApusTesting", "TestSupport"], isForPrograms: false),
        .executableTarget(
            name: "ApusScriptedModelServer", dependencies: ["ApusModels", "ApusStubServer", argumentParser],
            path: "Tests/Support/ScriptedModelServer", swiftSettings: settings),

        // The tests of each module
        tests(
            "ApusAgents", in: "API", ["ApusServer", "ApusTesting", "ApusScriptedModelServer", "TestSupport"]),
        tests("ApusClient", in: "API", ["ApusGateway", "ApusTesting", "TestSupport"]),
        tests(
            "ApusHTTP", in: "API",
            ["ApusNode", "ApusExampleActors", "ApusOutsideWorldServer", "WorkflowTrials"]),
        tests("ApusNode", in: "API", ["ApusAgents", "ApusCLI", "ApusHTTP", "ApusTesting", "TestSupport"]),
        tests("ApusProviders", in: "API", ["ApusScriptedModelServer", "TestSupport"]),
        tests("ApusTesting", in: "API"),
        tests("ApusActorCore", in: "Actors"),
        tests("ApusRun", of: "ApusRuntime", in: "Actors", ["WorkflowTrials"]),
        tests("ApusRuntime", in: "Actors", ["RogueActors", "WorkflowTrials"]),
        tests("ApusSaga", of: "ApusRuntime", in: "Actors", ["WorkflowTrials"]),
        tests("ApusWorkflowCore", in: "Actors"),
        tests("ApusBase", in: "Base"),
        tests("ApusCluster", in: "Cluster", ["TestSupport"]),
        tests("ApusClusterCore", in: "Cluster"),
        tests("ApusMesh", in: "Cluster", ["FaultyDisk"]),
        tests("ApusReplicationCore", in: "Cluster"),
        tests("ApusGateway", in: "Gateway", ["TestSupport"]),
        tests("ApusProtocol", in: "Gateway"),
        tests("ApusTransport", in: "Gateway"),
        tests("ApusBackup", in: "Storage", ["ApusCLI", "ApusHTTP", "ApusServer", "TestSupport"]),
        tests("ApusStorage", in: "Storage", ["FaultyDisk"]),
        tests("ApusCLI", in: "Tools"),
        tests(
            "ApusLoad", in: "Tools",
            ["ApusServer", "ApusExampleActors", "ApusOutsideWorldServer", "TestSupport"]),

        // A short simulation, and a real cluster that loses a node
        tests(
            "Smoke", in: "System",
            ["ApusCommand", "ApusLoad", "ApusExampleNode", "Simulator", "TestSupport"]),
    ],
    swiftLanguageModes: [.v6]
)

if includesSystemTier {
    package.products += [
        .executable(name: "apus-probe", targets: ["ChaosProbe"]),
        .executable(name: "apus-proxy", targets: ["FaultProxy"]),
        .executable(name: "steered-shop", targets: ["SteeredShop"]),
    ]
    package.targets += [
        // A test target, because `swift build -c release` cannot compile its `@testable` imports.
        .testTarget(
            name: "FuzzTargets", dependencies: ["ApusCLI", "ApusCluster", "ApusGateway", "ApusProviders"],
            path: "Tests/Fuzz/FuzzTargets", swiftSettings: settings),
        support("Linearizability", []),
        support("ProtocolModel", ["ApusBase"], optimized),
        tool("AppBackend", ["ApusNode"], []),
        tool("ChaosProbe", ["ApusCLI", "Linearizability"]),
        tool("FaultProxy", ["ApusMesh", argumentParser]),
        tool("RogueNode", ["ApusNode", "RogueActors"]),
        tool("ScenarioWorker", ["Apus", "ApusClient"]),
        tool("SteeredShop", ["ApusHTTP", "ApusNode", logging], []),
        tool("count-steps", ["ApusServer", "ApusTesting", "TestSupport", argumentParser]),
        tool("simulate", ["Simulator", argumentParser]),
        tests("ChaosProbe", in: "System", ["ApusLoad", "ApusServer", "ChaosProbe"]),
        tests("Fuzz", in: "System", ["FuzzTargets"]),
        tests(
            "Process", in: "System",
            [
                "ApusCLI", "ApusCommand", "ApusDemo", "ApusHTTP", "ApusLoad", "ApusChatNode",
                "ApusExampleNode", "ApusMockServicesCommand", "ApusScriptedModelServer", "ApusShopNode",
                "FaultProxy", "Linearizability", "RogueNode", "TestSupport", "AppBackend", "ScenarioWorker",
            ]),
        tests(
            "Product", in: "System",
            ["ApusAgents", "ApusCLI", "ApusCommand", "ApusNode", "FaultyDisk", "TestSupport"]),
        tests("Project", in: "System", ["ApusAgents", "ApusLoad", "ApusNode", "ApusTesting", "TestSupport"]),
        tests("Simulation", in: "System", ["Linearizability", "ProtocolModel", "Simulator"]),
    ]

    // These programs use system calls that only Linux has.
    #if os(Linux)
    package.products.append(.executable(name: "bench", targets: ["ApusBenchmarks"]))
    package.targets += [
        .executableTarget(
            name: "ApusBenchmarks", dependencies: ["ApusAgents", "ApusClient", "ApusServer", "CApusEcho"],
            path: "Benchmarks/Sources/ApusBenchmarks"),
        .target(
            name: "CApusEcho", dependencies: ["CApusLibUV", "CApusOpenSSL"],
            path: "Benchmarks/Sources/CApusEcho"),
        // The programs that wrote the releases' archives. They see only the public API.
        .executableTarget(
            name: "StoredData", dependencies: ["Apus", "ApusAgents", "ApusClient", "ApusHTTP", "ApusNode"],
            path: "Tests/Released/StoredData", packageAccess: false,
            swiftSettings: [.unsafeFlags(["-suppress-warnings"])]),
    ]
    #endif
}

/// Returns the names of a target and of all targets of this package that it depends on.
func requiredTargets(of name: String, among targets: [Target]) -> Set<String> {
    var required: Set<String> = []
    var pending: [String] = [name]
    while let next = pending.popLast() {
        guard required.insert(next).inserted else { continue }
        for dependency in targets.first(where: { $0.name == next })?.dependencies ?? [] {
            if case .byNameItem(let name, _) = dependency { pending.append(name) }
            if case .targetItem(let name, _) = dependency { pending.append(name) }
        }
    }
    return required
}

if !selectedTests.isEmpty {
    let required = requiredTargets(of: selectedTests, among: package.targets)
    package.targets.removeAll { $0.isTest && !required.contains($0.name) }
}
