// swift-tools-version: 6.2
import PackageDescription

let settings: [SwiftSetting] = [
    .enableUpcomingFeature("ExistentialAny"), .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
]
let release: BuildSettingCondition = .when(platforms: [.linux], configuration: .release)
/// For the engine's internal modules, whose exclusive access is checked at run time only in debug builds.
let engine: [SwiftSetting] = settings + [.unsafeFlags(["-enforce-exclusivity=unchecked"], release)]
/// Lets other modules inline and specialize `package` declarations, which the optimizer skips by default.
/// Only one module can use this flag, because it also exports specializations, which would collide.
let inlinable: [SwiftSetting] = engine + [.unsafeFlags(["-enable-cmo-everything"], release)]
/// For test support only. The trap tests need debug information.
let optimized: [SwiftSetting] = settings + [.unsafeFlags(["-O", "-Xfrontend", "-g"])]
/// Released programs cannot be edited, so they keep using deprecated names.
let released: [SwiftSetting] = [.unsafeFlags(["-suppress-warnings"])]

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

/// Each of these folders in Examples has an actor, its test and a README.
let basicExamples = [
    "Onboarding", "Order", "Counter", "Worker", "EmailDrip", "Migration", "Auction", "Checkout",
    "OrderProcessor",
]
let advancedExamples = ["Agent", "Subscription", "Chat", "ChatRoom"]
let examples: [String] = basicExamples + advancedExamples
let exampleWorkflows: [String] =
    basicExamples.map { "\($0)/\($0).swift" } + ["Shared/BasicWorkflows.swift", "Shared/Services.swift"]
let exampleActors: [String] =
    advancedExamples.map { "\($0)/\($0).swift" } + [
        "Agent/AgentHistory.swift", "Chat/DemoModel.swift", "Shared/ExampleRegistry.swift",
        "Shared/Models.swift", "Shared/Services+HTTP.swift",
    ]
let exampleTests = examples.map { "\($0)/\($0)Tests.swift" } + ["Shared/FakeServices.swift"]
let otherExampleFiles =
    examples.map { "\($0)/README.md" } + [
        "README.md", "Demo", "ExampleNode", "OrderProgress", "OutsideWorldServer", "Chat/Node", "Chat/page",
        "Chat/run", "Chat/serve.js", "ChatRoom/page", "ChatRoom/serve.js", "HelpDesk", "package.json",
    ]

/// The files to exclude from one of the targets that share the Examples folder.
@MainActor func exampleFiles(except sources: [String]) -> [String] {
    [exampleWorkflows, exampleActors, exampleTests, otherExampleFiles].filter { $0 != sources }.flatMap { $0 }
}

let package = Package(
    name: "apus",
    platforms: [.macOS(.v26), .iOS(.v26)],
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
        .executable(name: "example-node", targets: ["ExampleNode"]),
        .executable(name: "chat-node", targets: ["ChatNode"]),
        .executable(name: "help-desk", targets: ["HelpDeskNode"]),
        .executable(name: "announced", targets: ["Announced"]),
        .executable(name: "steered-shop", targets: ["SteeredShop"]),
        .executable(name: "outside-world", targets: ["OutsideWorld"]),
        .executable(name: "scripted-model", targets: ["ScriptedModelProgram"]),
        .executable(name: "bench", targets: ["ApusBenchmarks"]),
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
        .target(
            name: "Apus",
            dependencies: [
                "ApusActorCore", "ApusBase", "ApusIdentifiers", "ApusProtocol", "ApusWorkflowCore",
                "ClientProtocol", "ScheduleCore", httpTypes,
            ], path: "Sources/API/Apus", swiftSettings: settings),
        .target(
            name: "ApusAgents",
            dependencies: ["Apus", "ApusBase", "ApusModels", "ApusProviders", "ApusTracing", httpTypes],
            path: "Sources/API/ApusAgents", swiftSettings: settings),
        .target(
            name: "ApusClient",
            dependencies: [
                "Apus", "ApusActorCore", "ApusBase", "ApusProtocol", "ApusTracing", "ApusTransport", logging,
                nioCore, nioHTTP1, nioPosix, nioWebSocket,
            ], path: "Sources/API/ApusClient", swiftSettings: settings),
        .target(
            name: "ApusHTTP",
            dependencies: [
                "Apus", "ApusBase", "ApusProtocol", "ApusTLS", "ApusTracing", "ApusTransport", "CApusZlib",
                deque, httpClient, nioCore, nioHTTP1, nioHTTP2, nioPosix, nioSSL,
            ], path: "Sources/API/ApusHTTP", swiftSettings: settings),
        .target(
            name: "ApusModels", dependencies: ["Apus", "ApusBase", "ApusProtocol"],
            path: "Sources/API/ApusModels", swiftSettings: settings),
        .target(
            name: "ApusNode",
            dependencies: [
                "Apus", "ApusBackup", "ApusS3", "ApusBase", "ApusClientTLS", "ApusClusterCore", "ApusGateway",
                "ApusMesh",
                "ApusProtocol", "ApusRuntime", "ApusServer", "ApusTransport", "CApusTraps", argumentParser,
                lifecycle, logging, metrics, nioCore, nioTLS,
                .target(name: "ApusHTTP", condition: .when(traits: ["JWT"])),
                .target(name: "ApusTLS", condition: .when(traits: ["TLS"])),
            ], path: "Sources/API/ApusNode", swiftSettings: settings),
        .target(
            name: "ApusProviders", dependencies: ["Apus", "ApusBase", "ApusHTTP", "ApusModels"],
            path: "Sources/API/ApusProviders", swiftSettings: settings),
        .target(
            name: "ApusServer",
            dependencies: [
                "Apus", "ApusBackup", "ApusBase", "ApusCluster", "ApusClusterCore", "ApusCrypto",
                "ApusGateway", "ApusMesh",
                "ApusProtocol", "ApusReplicationCore", "ApusRuntime", "ApusStorage", "ApusTransport",
                logging, nioHTTP1,
            ], path: "Sources/API/ApusServer", swiftSettings: settings),
        .target(
            name: "ApusTesting",
            dependencies: [
                "Apus", "ApusActorCore", "ApusBase", "ApusClient", "ApusGateway", "ApusModels",
                "ApusProtocol", "ApusRuntime", "ApusStorage", logging,
            ], path: "Sources/API/ApusTesting", swiftSettings: settings),

        // Shared value types and system libraries
        .target(
            name: "ApusBase", dependencies: ["CApusSupport"], path: "Sources/Base/ApusBase",
            swiftSettings: inlinable),
        .target(
            name: "ApusCrypto", dependencies: ["CApusOpenSSL"], path: "Sources/Base/ApusCrypto",
            swiftSettings: settings),
        .target(
            name: "ApusTracing", dependencies: ["ApusBase", "ApusProtocol", tracing],
            path: "Sources/Base/ApusTracing", swiftSettings: settings),
        .systemLibrary(
            name: "CApusOpenSSL", path: "Sources/Base/CApusOpenSSL", pkgConfig: "openssl",
            providers: [.apt(["libssl-dev"]), .brew(["openssl@3"])]),
        .target(name: "CApusSupport", path: "Sources/Base/CApusSupport"),
        .systemLibrary(name: "CApusZlib", path: "Sources/Base/CApusZlib", providers: [.apt(["zlib1g-dev"])]),

        // The actor runtime and the workflow engine
        .target(
            name: "ApusActorCore", dependencies: ["ApusBase", "ApusProtocol", deque, heap],
            path: "Sources/Actors/ApusActorCore", swiftSettings: engine),
        .target(
            name: "ApusRuntime",
            dependencies: [
                "Apus", "ApusActorCore", "ApusBase", "ApusProtocol", "ApusStorage", "ApusTracing",
                "ApusWorkflowCore", "CApusSupport", "CApusTraps", deque, heap, logging,
            ], path: "Sources/Actors/ApusRuntime", swiftSettings: engine),
        .target(
            name: "ApusWorkflowCore", dependencies: ["ApusBase"], path: "Sources/Actors/ApusWorkflowCore",
            swiftSettings: engine),
        .target(name: "CApusTraps", path: "Sources/Actors/CApusTraps"),

        // The journal, the state store and actor databases
        .target(
            name: "ApusStorage",
            dependencies: [
                "ApusBase", "ApusReplicationCore", "ApusWorkflowCore", "CApusSQLite", "CApusSupport",
                "CApusVFS", deque,
            ], path: "Sources/Storage/ApusStorage", swiftSettings: engine),
        .target(
            name: "ApusBackup",
            dependencies: [
                "ApusBase", "ApusCrypto", "ApusProtocol", "ApusReplicationCore", "ApusStorage",
                "ApusTransport", logging,
            ],
            path: "Sources/Storage/ApusBackup", swiftSettings: settings),
        .target(
            name: "ApusS3",
            dependencies: [
                "ApusBackup", "ApusBase", "ApusCrypto", "ApusTransport", argumentParser,
                .target(name: "ApusHTTP", condition: .when(traits: ["TLS"])),
            ], path: "Sources/Storage/ApusS3", swiftSettings: settings),
        .systemLibrary(
            name: "CApusSQLite", path: "Sources/Storage/CApusSQLite", pkgConfig: "sqlite3",
            providers: [.apt(["libsqlite3-dev"]), .brew(["sqlite"])]),
        .target(name: "CApusVFS", dependencies: ["CApusSQLite"], path: "Sources/Storage/CApusVFS"),

        // The client protocol, with its server and its transport
        .target(
            name: "ApusClientTLS",
            dependencies: [
                "ApusTransport", nioCore, .target(name: "ApusTLS", condition: .when(traits: ["TLS"])),
            ], path: "Sources/Gateway/ApusClientTLS", swiftSettings: settings),
        .target(
            name: "ApusGateway",
            dependencies: [
                "ApusBase", "ApusCrypto", "ApusProtocol", "ApusTracing", "CApusInspector", "CApusOpenSSL",
                logging, nioCore, nioHTTP1, nioPosix, nioWebSocket,
            ], path: "Sources/Gateway/ApusGateway", swiftSettings: settings),
        .target(
            name: "ApusProtocol", dependencies: ["ApusBase"], path: "Sources/Gateway/ApusProtocol",
            swiftSettings: engine),
        .target(
            name: "ApusTLS", dependencies: [nioCore, nioSSL], path: "Sources/Gateway/ApusTLS",
            swiftSettings: settings),
        .target(
            name: "ApusTransport", dependencies: ["ApusBase", "ApusProtocol", nioCore, nioHTTP1, nioPosix],
            path: "Sources/Gateway/ApusTransport", swiftSettings: settings),
        .target(name: "CApusInspector", path: "inspector", exclude: ["pages", "README.md"]),

        // Gossip, consensus, placement and replication
        .target(
            name: "ApusCluster",
            dependencies: [
                "ApusActorCore", "ApusBase", "ApusClusterCore", "ApusMesh", "ApusProtocol",
                "ApusReplicationCore", "ApusRuntime", "ApusStorage", logging,
            ], path: "Sources/Cluster/ApusCluster", swiftSettings: engine),
        .target(
            name: "ApusClusterCore", dependencies: ["ApusBase", "ApusProtocol", "ApusReplicationCore"],
            path: "Sources/Cluster/ApusClusterCore", swiftSettings: engine),
        .target(
            name: "ApusMesh",
            dependencies: [
                "ApusBase", "ApusClusterCore", "ApusCrypto", "ApusProtocol", "ApusStorage", "CApusLibUV",
                "CApusOpenSSL",
            ], path: "Sources/Cluster/ApusMesh", swiftSettings: engine),
        .target(
            name: "ApusReplicationCore", dependencies: ["ApusBase", deque],
            path: "Sources/Cluster/ApusReplicationCore", swiftSettings: engine),
        .systemLibrary(
            name: "CApusLibUV", path: "Sources/Cluster/CApusLibUV", pkgConfig: "libuv",
            providers: [.apt(["libuv1-dev"]), .brew(["libuv"])]),

        // Command-line programs
        .target(
            name: "ApusCLI",
            dependencies: [
                "ApusActorCore", "ApusBackup", "ApusS3", "ApusBase", "ApusClient", "ApusClientTLS",
                "ApusCrypto", "ApusProtocol",
                "ApusStorage", "ApusTransport", "ApusWorkflowCore", "CApusTemplate", argumentParser, nioHTTP1,
                "ApusMesh",
            ], path: "Sources/Tools/ApusCLI", swiftSettings: settings),
        .executableTarget(
            name: "ApusCommand", dependencies: ["ApusCLI", argumentParser], path: "Sources/Tools/ApusCommand",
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

        // Module names that released programs import
        .target(
            name: "ApusIdentifiers", dependencies: ["ApusBase"], path: "Sources/Deprecated/ApusIdentifiers",
            swiftSettings: settings),
        .target(
            name: "ClientProtocol", dependencies: ["ApusProtocol"], path: "Sources/Deprecated/ClientProtocol",
            swiftSettings: settings),
        .target(
            name: "ScheduleCore", dependencies: ["ApusActorCore", "ApusBase"],
            path: "Sources/Deprecated/ScheduleCore", swiftSettings: settings),

        // Examples, compiled with default settings like a user's package
        .target(
            name: "ExampleWorkflows", dependencies: ["Apus"], path: "Examples",
            exclude: exampleFiles(except: exampleWorkflows), sources: exampleWorkflows),
        .target(
            name: "ExampleActors", dependencies: ["ExampleWorkflows", "Apus", "ApusAgents", "ApusHTTP"],
            path: "Examples", exclude: exampleFiles(except: exampleActors), sources: exampleActors),
        .testTarget(
            name: "ExampleTests",
            dependencies: ["ExampleActors", "Apus", "ApusAgents", "ApusClient", "ApusTesting"],
            path: "Examples", exclude: exampleFiles(except: exampleTests), sources: exampleTests),
        .executableTarget(
            name: "ExampleNode", dependencies: ["ExampleActors", "ApusNode"], path: "Examples/ExampleNode"),
        .executableTarget(
            name: "ChatNode", dependencies: ["ExampleActors", "ApusAgents", "ApusNode"],
            path: "Examples/Chat/Node"),
        .executableTarget(
            name: "HelpDeskNode", dependencies: ["ExampleActors", "ApusAgents", "ApusHTTP", "ApusNode"],
            path: "Examples/HelpDesk/Backend"),

        // The demo of `make run`, which must not depend on a slow library, and its mock services
        .executableTarget(
            name: "ApusDemo",
            dependencies: [
                "Apus", "ApusBase", "ApusServer", "ApusTransport", "ExampleWorkflows", "OutsideWorldServer",
                logging, nioHTTP1,
            ], path: "Examples/Demo", exclude: ["README.md"], swiftSettings: settings),
        .target(
            name: "OutsideWorldServer", dependencies: ["ApusBase", nioCore, nioHTTP1, nioPosix],
            path: "Examples/OutsideWorldServer", swiftSettings: settings),

        // Benchmarks
        .executableTarget(
            name: "ApusBenchmarks", dependencies: ["ApusAgents", "ApusClient", "ApusServer", "CApusEcho"],
            path: "Benchmarks/Sources/ApusBenchmarks"),
        .target(
            name: "CApusEcho", dependencies: ["CApusLibUV", "CApusOpenSSL"],
            path: "Benchmarks/Sources/CApusEcho"),

        // Test support: mock services, fault injection, the simulator and nodes for tests
        .target(
            name: "FuzzTargets", dependencies: ["ApusCLI", "ApusCluster", "ApusGateway", "ApusProviders"],
            path: "Tests/Fuzz/FuzzTargets", swiftSettings: settings),
        .executableTarget(
            name: "Announced", dependencies: ["AnnouncedPrograms", "ApusNode"],
            path: "Tests/Support/Announced"),
        .target(
            name: "AnnouncedPrograms", dependencies: ["Apus", "ExampleActors"],
            path: "Tests/Support/AnnouncedPrograms"),
        .target(name: "CFaultyDisk", dependencies: ["CApusSQLite"], path: "Tests/Support/CFaultyDisk"),
        .target(
            name: "ChaosProbe", dependencies: ["ApusCLI", "Linearizability"],
            path: "Tests/Support/ChaosProbe", swiftSettings: settings),
        .target(
            name: "CuttingProxy", dependencies: [nioCore, nioPosix], path: "Tests/Support/CuttingProxy",
            swiftSettings: settings),
        .target(
            name: "FakeActors", dependencies: ["ApusProtocol"], path: "Tests/Support/FakeActors",
            swiftSettings: settings),
        .target(
            name: "FaultProxy", dependencies: ["ApusMesh", argumentParser], path: "Tests/Support/FaultProxy",
            swiftSettings: settings),
        .target(
            name: "FaultyDisk", dependencies: ["ApusStorage", "CFaultyDisk"],
            path: "Tests/Support/FaultyDisk", swiftSettings: settings),
        .target(name: "Linearizability", path: "Tests/Support/Linearizability", swiftSettings: settings),
        .executableTarget(
            name: "OutsideWorld", dependencies: ["OutsideWorldServer", argumentParser],
            path: "Tests/Support/OutsideWorld", swiftSettings: settings),
        .target(
            name: "ProtocolModel", dependencies: ["ApusBase"], path: "Tests/Support/ProtocolModel",
            swiftSettings: optimized),
        .target(name: "PythonPrograms", path: "Tests/Support/PythonPrograms", swiftSettings: settings),
        .target(
            name: "RandomWorkflows", dependencies: ["WorkflowTrials"], path: "Tests/Support/RandomWorkflows",
            swiftSettings: settings),
        .target(
            name: "RecordedTraces", dependencies: [tracing], path: "Tests/Support/RecordedTraces",
            swiftSettings: settings),
        .target(
            name: "RogueActors", dependencies: ["Apus"], path: "Tests/Support/RogueActors",
            swiftSettings: optimized),
        .executableTarget(
            name: "RogueNode", dependencies: ["ApusNode", "RogueActors"], path: "Tests/Support/RogueNode",
            swiftSettings: settings),
        .executableTarget(
            name: "ScriptedModelProgram", dependencies: ["ScriptedModelServer", argumentParser],
            path: "Tests/Support/ScriptedModelProgram", swiftSettings: settings),
        .target(
            name: "ScriptedModelServer", dependencies: ["ApusModels", "StubHTTPServer"],
            path: "Tests/Support/ScriptedModelServer", swiftSettings: settings),
        .target(
            name: "Simulator",
            dependencies: ["ApusClusterCore", "ApusGateway", "ApusRuntime", "ApusTransport", "FaultyDisk"],
            path: "Tests/Support/Simulator", swiftSettings: settings),
        .executableTarget(
            name: "SteeredShop", dependencies: ["ApusHTTP", "ApusNode"], path: "Tests/Support/SteeredShop"),
        .target(
            name: "StubHTTPServer", dependencies: [nioCore, nioHTTP1, nioPosix],
            path: "Tests/Support/StubHTTPServer", swiftSettings: settings),
        .target(name: "TestAids", path: "Tests/Support/TestAids", swiftSettings: settings),
        .target(
            name: "TestCertificates", dependencies: ["CApusOpenSSL"], path: "Tests/Support/TestCertificates",
            swiftSettings: settings),
        .target(
            name: "WorkflowTrials", dependencies: ["ApusRuntime", "TestAids"],
            path: "Tests/Support/WorkflowTrials", swiftSettings: settings),
        .executableTarget(
            name: "apus-probe", dependencies: ["ChaosProbe"], path: "Tests/Support/apus-probe",
            swiftSettings: settings),
        .executableTarget(
            name: "apus-proxy", dependencies: ["FaultProxy"], path: "Tests/Support/apus-proxy",
            swiftSettings: settings),
        .executableTarget(
            name: "count-steps", dependencies: ["ApusServer", "TestAids", argumentParser],
            path: "Tests/Support/count-steps", swiftSettings: settings),
        .executableTarget(
            name: "simulate", dependencies: ["Simulator", argumentParser], path: "Tests/Support/simulate",
            swiftSettings: settings),

        // Programs written for earlier releases, which see only the public API
        .executableTarget(
            name: "ReleasedProgram", dependencies: ["Apus", "ApusClient", "ApusNode"],
            path: "Tests/Released/6164b99", exclude: ["data.tar.gz"], packageAccess: false,
            swiftSettings: released),
        .executableTarget(
            name: "SecondReleasedProgram", dependencies: ["Apus", "ApusClient", "ApusNode", "ApusHTTP"],
            path: "Tests/Released/36ae3b2", exclude: ["data.tar.gz"], packageAccess: false,
            swiftSettings: released),
        .executableTarget(
            name: "ThirdReleasedProgram",
            dependencies: ["Apus", "ApusClient", "ApusNode", "ApusHTTP", "ApusAgents"],
            path: "Tests/Released/c61d97e8", exclude: ["data.tar.gz"], packageAccess: false,
            swiftSettings: released),

        // Tests
        .testTarget(
            name: "ApusAgentsTests",
            dependencies: [
                "ApusAgents", "ApusTesting", "PythonPrograms", "RecordedTraces", "ScriptedModelServer",
            ], path: "Tests/API/ApusAgentsTests", swiftSettings: settings),
        .testTarget(
            name: "ApusClientTests",
            dependencies: ["ApusClient", "ApusGateway", "CuttingProxy", "FakeActors"],
            path: "Tests/API/ApusClientTests", swiftSettings: settings),
        .testTarget(
            name: "ApusHTTPTests",
            dependencies: [
                "AnnouncedPrograms", "ApusHTTP", "ApusNode", "FakeActors", "OutsideWorldServer",
                "StubHTTPServer", "TestCertificates", "WorkflowTrials",
            ], path: "Tests/API/ApusHTTPTests", swiftSettings: settings),
        .testTarget(
            name: "ApusProvidersTests",
            dependencies: ["ApusProviders", "PythonPrograms", "ScriptedModelServer"],
            path: "Tests/API/ApusProvidersTests", swiftSettings: settings),
        .testTarget(
            name: "ApusTestingTests", dependencies: ["ApusTesting"], path: "Tests/API/ApusTestingTests",
            swiftSettings: settings),
        .testTarget(
            name: "NodeTests",
            dependencies: [
                "ApusCLI", "ApusHTTP", "ApusNode", "ApusTesting", "CuttingProxy", "PythonPrograms",
                "RecordedTraces", "StubHTTPServer", "TestAids",
            ], path: "Tests/API/NodeTests", swiftSettings: settings),
        .testTarget(
            name: "ProductTests",
            dependencies: [
                "ApusAgents", "ApusCLI", "ApusNode", "PythonPrograms", "RecordedTraces", "StubHTTPServer",
                "TestAids", "TestCertificates",
            ], path: "Tests/API/ProductTests", swiftSettings: settings),
        .testTarget(
            name: "ReadmeTests", dependencies: ["ApusAgents", "ApusNode", "ApusTesting"],
            path: "Tests/API/ReadmeTests", swiftSettings: settings),
        .testTarget(
            name: "ActorHostTests", dependencies: ["RecordedTraces", "RogueActors", "WorkflowTrials"],
            path: "Tests/Actors/ActorHostTests", swiftSettings: settings),
        .testTarget(
            name: "ConnectionCoreTests", dependencies: ["ApusActorCore"],
            path: "Tests/Actors/ConnectionCoreTests", swiftSettings: settings),
        .testTarget(
            name: "LimitCoreTests", dependencies: ["ApusActorCore"], path: "Tests/Actors/LimitCoreTests",
            swiftSettings: settings),
        .testTarget(
            name: "MailboxCoreTests", dependencies: ["ApusActorCore"], path: "Tests/Actors/MailboxCoreTests",
            swiftSettings: settings),
        .testTarget(
            name: "RandomWorkflowsTests", dependencies: ["RandomWorkflows"],
            path: "Tests/Actors/RandomWorkflowsTests", swiftSettings: settings),
        .testTarget(
            name: "ScheduleCoreTests", dependencies: ["ApusActorCore"],
            path: "Tests/Actors/ScheduleCoreTests", swiftSettings: settings),
        .testTarget(
            name: "StreamCoreTests", dependencies: ["ApusActorCore"], path: "Tests/Actors/StreamCoreTests",
            swiftSettings: settings),
        .testTarget(
            name: "WorkflowCoreTests", dependencies: ["ApusWorkflowCore"],
            path: "Tests/Actors/WorkflowCoreTests", swiftSettings: settings),
        .testTarget(
            name: "ByteCodingTests", dependencies: ["ApusBase"], path: "Tests/Base/ByteCodingTests",
            swiftSettings: settings),
        .testTarget(
            name: "DeclaredTypesTests", dependencies: ["ApusBase"], path: "Tests/Base/DeclaredTypesTests",
            swiftSettings: settings),
        .testTarget(
            name: "IdentifiersTests", dependencies: ["ApusBase"], path: "Tests/Base/IdentifiersTests",
            swiftSettings: settings),
        .testTarget(
            name: "TimeAndChanceTests", dependencies: ["ApusBase"], path: "Tests/Base/TimeAndChanceTests",
            swiftSettings: settings),
        .testTarget(
            name: "TimeZonesTests", dependencies: ["ApusBase"], path: "Tests/Base/TimeZonesTests",
            swiftSettings: settings),
        .testTarget(
            name: "ClusterHostTests", dependencies: ["ApusCluster", "TestAids"],
            path: "Tests/Cluster/ClusterHostTests", swiftSettings: settings),
        .testTarget(
            name: "ClusterMembershipTests", dependencies: ["ApusMesh"],
            path: "Tests/Cluster/ClusterMembershipTests", swiftSettings: settings),
        .testTarget(
            name: "ConsensusCoreTests", dependencies: ["ApusClusterCore"],
            path: "Tests/Cluster/ConsensusCoreTests", swiftSettings: settings),
        .testTarget(
            name: "ConsensusStoreTests", dependencies: ["ApusMesh", "FaultyDisk"],
            path: "Tests/Cluster/ConsensusStoreTests", swiftSettings: settings),
        .testTarget(
            name: "ControlCoreTests", dependencies: ["ApusClusterCore"],
            path: "Tests/Cluster/ControlCoreTests", swiftSettings: settings),
        .testTarget(
            name: "MembershipCoreTests", dependencies: ["ApusClusterCore"],
            path: "Tests/Cluster/MembershipCoreTests", swiftSettings: settings),
        .testTarget(
            name: "MeshProtocolTests", dependencies: ["ApusClusterCore"],
            path: "Tests/Cluster/MeshProtocolTests", swiftSettings: settings),
        .testTarget(
            name: "MeshTransportTests", dependencies: ["ApusMesh"], path: "Tests/Cluster/MeshTransportTests",
            swiftSettings: settings),
        .testTarget(
            name: "PlacementCoreTests", dependencies: ["ApusClusterCore"],
            path: "Tests/Cluster/PlacementCoreTests", swiftSettings: settings),
        .testTarget(
            name: "ReplicationCoreTests", dependencies: ["ApusReplicationCore"],
            path: "Tests/Cluster/ReplicationCoreTests", swiftSettings: settings),
        .testTarget(
            name: "ReplicationRoundsTests", dependencies: ["ApusClusterCore"],
            path: "Tests/Cluster/ReplicationRoundsTests", swiftSettings: settings),
        .testTarget(
            name: "SimulationTests", dependencies: ["Linearizability", "Simulator"],
            path: "Tests/Cluster/SimulationTests", swiftSettings: settings),
        .testTarget(
            name: "FuzzTests", dependencies: ["FuzzTargets"], path: "Tests/Fuzz/FuzzTests",
            swiftSettings: settings),
        .testTarget(
            name: "AccessCoreTests", dependencies: ["ApusProtocol"], path: "Tests/Gateway/AccessCoreTests",
            swiftSettings: settings),
        .testTarget(
            name: "ClientGatewayTests", dependencies: ["ApusGateway", "FakeActors"],
            path: "Tests/Gateway/ClientGatewayTests", swiftSettings: settings),
        .testTarget(
            name: "ClientProtocolTests", dependencies: ["ApusProtocol"],
            path: "Tests/Gateway/ClientProtocolTests", swiftSettings: settings),
        .testTarget(
            name: "ClientRoutingTests", dependencies: ["ApusTransport"],
            path: "Tests/Gateway/ClientRoutingTests", swiftSettings: settings),
        .testTarget(
            name: "SessionCoreTests", dependencies: ["ApusGateway"], path: "Tests/Gateway/SessionCoreTests",
            swiftSettings: settings),
        .testTarget(
            name: "ReferenceTests", dependencies: ["ApusCLI", "ApusLoad", "ApusNode"],
            path: "Tests/Project/ReferenceTests", swiftSettings: settings),
        .testTarget(name: "TidyTests", path: "Tests/Project/TidyTests", swiftSettings: settings),
        .testTarget(
            name: "ActorDatabaseTests", dependencies: ["ApusStorage"],
            path: "Tests/Storage/ActorDatabaseTests", swiftSettings: settings),
        .testTarget(
            name: "PartitionStoreTests", dependencies: ["FaultyDisk"],
            path: "Tests/Storage/PartitionStoreTests", swiftSettings: settings),
        .testTarget(
            name: "SQLiteDriverTests", dependencies: ["FaultyDisk"], path: "Tests/Storage/SQLiteDriverTests",
            swiftSettings: settings),
        .testTarget(
            name: "ChaosProbeTests", dependencies: ["ApusLoad", "ApusServer", "ChaosProbe"],
            path: "Tests/Support/ChaosProbeTests", swiftSettings: settings),
        .testTarget(
            name: "FaultProxyTests", dependencies: ["FaultProxy", "TestAids"],
            path: "Tests/Support/FaultProxyTests", swiftSettings: settings),
        .testTarget(
            name: "LinearizabilityTests", dependencies: ["ApusBase", "Linearizability"],
            path: "Tests/Support/LinearizabilityTests", swiftSettings: settings),
        .testTarget(
            name: "ProtocolModelTests", dependencies: ["ProtocolModel"],
            path: "Tests/Support/ProtocolModelTests", swiftSettings: settings),
        .testTarget(
            name: "BackupTests",
            dependencies: [
                "ApusCLI", "ApusHTTP", "ApusServer", "PythonPrograms", "StubHTTPServer", "TestAids",
            ],
            path: "Tests/Tools/BackupTests", swiftSettings: settings),
        .testTarget(
            name: "LoadVerifierTests",
            dependencies: [
                "AnnouncedPrograms", "ApusCLI", "ApusLoad", "ApusServer", "FakeActors", "OutsideWorldServer",
            ], path: "Tests/Tools/LoadVerifierTests", swiftSettings: settings),
        .testTarget(
            name: "OperatorTests", dependencies: ["ApusCLI"], path: "Tests/Tools/OperatorTests",
            swiftSettings: settings),
        .testTarget(
            name: "OutsideWorldTests", dependencies: ["OutsideWorldServer"],
            path: "Tests/Tools/OutsideWorldTests", swiftSettings: settings),
        .testTarget(
            name: "ProcessTests",
            dependencies: [
                "Announced", "ApusCLI", "ApusCommand", "ApusDemo", "ApusHTTP", "ApusLoad", "ChatNode",
                "FaultProxy", "Linearizability", "OutsideWorld", "ReleasedProgram", "RogueActors",
                "RogueNode", "ScriptedModelServer", "SecondReleasedProgram", "SteeredShop", "TestAids",
                "TestCertificates", "ThirdReleasedProgram",
            ], path: "Tests/Tools/ProcessTests", swiftSettings: settings),
    ],
    swiftLanguageModes: [.v6]
)

// Only `make docs` needs the plugin, so packages that depend on Apus do not fetch it.
if Context.environment["APUS_DOCS"] != nil {
    package.dependencies.append(
        .package(url: "https://github.com/swiftlang/swift-docc-plugin", from: "1.5.0"))
}
