// swift-tools-version: 6.2
import PackageDescription

// MARK: What others have made

/// What speaks HTTP and WebSocket.
let nio: [Target.Dependency] = [
    .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOPosix", package: "swift-nio"),
    .product(name: "NIOHTTP1", package: "swift-nio"), .product(name: "NIOWebSocket", package: "swift-nio"),
]
let logging: Target.Dependency = .product(name: "Logging", package: "swift-log")
let arguments: Target.Dependency = .product(name: "ArgumentParser", package: "swift-argument-parser")
let deque: Target.Dependency = .product(name: "DequeModule", package: "swift-collections")
let heap: Target.Dependency = .product(name: "HeapModule", package: "swift-collections")
let httpTypes: Target.Dependency = .product(name: "HTTPTypes", package: "swift-http-types")
let httpClient: Target.Dependency = .product(name: "AsyncHTTPClient", package: "async-http-client")
let tracing: Target.Dependency = .product(name: "Tracing", package: "swift-distributed-tracing")
let jwtKit: Target.Dependency = .product(
    name: "JWTKit", package: "jwt-kit", condition: .when(traits: ["JWT"]))
let metrics: Target.Dependency = .product(name: "CoreMetrics", package: "swift-metrics")
let lifecycle: Target.Dependency = .product(name: "ServiceLifecycle", package: "swift-service-lifecycle")
let crypto: Target.Dependency = .product(name: "Crypto", package: "swift-crypto")
let nioSSL: Target.Dependency = .product(name: "NIOSSL", package: "swift-nio-ssl")

/// A dependency that only builds with the `TLS` trait.
func withTLS(_ name: String) -> Target.Dependency { .target(name: name, condition: .when(traits: ["TLS"])) }

// MARK: The floors

// A module imports only what stands on lower floors (decisions/0001-floors.md). The function that makes
// it names its floor; TidyTests reads that here. These functions stand in the order of the floors.

/// Every module of the house compiles with the same settings; see CONTRIBUTING.md.
let house: [SwiftSetting] = [
    .enableUpcomingFeature("ExistentialAny"), .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
]

/// What all but the lowest floors speak.
let common: [Target.Dependency] = ["ApusIdentifiers", "ByteCoding", "TimeAndChance"]

func library(_ name: String, in folder: String, pkgConfig: String, apt: String, brew: String) -> Target {
    .systemLibrary(
        name: name, path: "Sources/\(folder)/\(name)", pkgConfig: pkgConfig,
        providers: [.apt([apt]), .brew([brew])])
}

/// A C target. Module names are global in a package graph, so each name starts with `CApus`.
func inC(_ name: String, in folder: String, _ uses: [Target.Dependency] = []) -> Target {
    .target(name: name, dependencies: uses, path: "Sources/\(folder)/\(name)")
}

/// A C target that embeds the files in its `pages` folder.
func inC(_ name: String, embedding folder: String) -> Target {
    .target(name: name, path: folder, exclude: ["pages", "README.md"])
}

func vocabulary(_ name: String, _ uses: [Target.Dependency] = []) -> Target {
    .target(name: name, dependencies: uses, path: "Sources/Base/\(name)", swiftSettings: house)
}

func module(_ name: String, _ folder: String, _ uses: [Target.Dependency]) -> Target {
    .target(
        name: name, dependencies: common + uses, path: "Sources/\(folder)/\(name)", swiftSettings: house)
}

/// Decides, as a value; does nothing.
func core(_ name: String, in folder: String, _ uses: [Target.Dependency] = []) -> Target {
    module(name, folder, uses)
}

/// Does, and decides nothing.
func driver(_ name: String, in folder: String, _ uses: [Target.Dependency] = []) -> Target {
    module(name, folder, uses)
}

/// What authors of actors import.
func authoring(_ name: String, _ uses: [Target.Dependency]) -> Target { module(name, "API", uses) }

/// Wires cores to drivers.
func host(_ name: String, in folder: String, _ uses: [Target.Dependency]) -> Target {
    module(name, folder, uses)
}

func client(_ name: String, _ uses: [Target.Dependency]) -> Target { module(name, "API", uses) }

/// All that a program does but for its start.
func program(_ name: String, in folder: String, _ uses: [Target.Dependency]) -> Target {
    module(name, folder, uses)
}

func start(_ name: String, _ uses: [Target.Dependency]) -> Target {
    .executableTarget(
        name: name, dependencies: uses + [arguments], path: "Sources/Tools/\(name)", swiftSettings: house)
}

// MARK: Tests

/// What exists for tests alone.
func support(_ name: String, _ uses: [Target.Dependency] = [], optimised: Bool = false) -> Target {
    // These targets are in no product, so packages that depend on Apus accept the unsafe flags.
    // `make test` builds without debug information, but the tests of traps need it.
    let settings = house + (optimised ? [.unsafeFlags(["-O", "-Xfrontend", "-g"])] : [])
    return .target(
        name: name, dependencies: common + uses, path: "Tests/Support/\(name)", swiftSettings: settings)
}

func supportingProgram(_ name: String, _ uses: [Target.Dependency]) -> Target {
    .executableTarget(
        name: name, dependencies: uses + [arguments], path: "Tests/Support/\(name)", swiftSettings: house)
}

func tests(of name: String, in folder: String, _ uses: [Target.Dependency] = []) -> Target {
    tests(name + "Tests", in: folder, [.byName(name: name)] + uses)
}

func tests(_ name: String, in folder: String, _ uses: [Target.Dependency] = []) -> Target {
    .testTarget(
        name: name, dependencies: common + uses, path: "Tests/\(folder)/\(name)", swiftSettings: house)
}

// MARK: Examples

/// Each of these folders in Examples has an actor, its test and a README.
let examples = [
    "Onboarding", "Order", "Counter", "Worker", "EmailDrip", "Migration", "Auction", "Checkout", "Agent",
    "OrderProcessor", "Subscription", "Chat", "ChatRoom",
]
let exampleActors =
    examples.map { "\($0)/\($0).swift" } + [
        "Agent/AgentHistory.swift", "Chat/DemoModel.swift", "Shared/ExampleRegistry.swift",
        "Shared/Models.swift", "Shared/Services.swift",
    ]
let exampleTests = examples.map { "\($0)/\($0)Tests.swift" } + ["Shared/FakeServices.swift"]
let otherExampleFiles =
    examples.map { "\($0)/README.md" } + [
        "README.md", "ExampleNode", "OrderProgress", "Chat/Node", "Chat/page", "Chat/run", "Chat/serve.js",
        "ChatRoom/page", "ChatRoom/serve.js",
    ]

// MARK: The package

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
        .executable(name: "apus-load", targets: ["apus-load"]),
        .executable(name: "demo", targets: ["Demo"]),
        .executable(name: "example-node", targets: ["ExampleNode"]),
        .executable(name: "chat-node", targets: ["ChatNode"]),
        .executable(name: "announced", targets: ["Announced"]),
        .executable(name: "steered-shop", targets: ["SteeredShop"]),
        .executable(name: "outside-world", targets: ["OutsideWorld"]),
        .executable(name: "scripted-model", targets: ["ScriptedModelProgram"]),
        // For Benchmarks/, a package of its own; not an interface for anybody else.
        .library(
            name: "ApusInternals",
            targets: [
                "NodeAssembly", "ActorHost", "SQLiteDriver", "ClientProtocol", "ApusIdentifiers",
                "MeshProtocol",
                "MeshTransport", "TimeAndChance",
            ]),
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
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.6"),
        .package(url: "https://github.com/apple/swift-crypto", from: "4.5.2"),
        .package(url: "https://github.com/vapor/jwt-kit", from: "5.7.1"),
        .package(url: "https://github.com/apple/swift-distributed-tracing", from: "1.7.3"),
        .package(url: "https://github.com/apple/swift-metrics", from: "2.13.0"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
    ],
    targets: [
        // Base: what everything else speaks and stands on
        library("CApusOpenSSL", in: "Base", pkgConfig: "openssl", apt: "libssl-dev", brew: "openssl@3"),
        inC("CApusAllocator", in: "Base"),
        inC("CApusChecksum", in: "Base"),
        vocabulary("ApusIdentifiers"),
        vocabulary("ByteCoding", ["CApusChecksum", "ApusIdentifiers"]),
        vocabulary("TimeAndChance"),
        vocabulary("TimeZones", ["ByteCoding", "TimeAndChance"]),
        vocabulary("SQLValues", ["TimeAndChance"]),
        vocabulary("ApusEventStream"),
        vocabulary("DeclaredTypes", ["ApusIdentifiers"]),
        driver("TLSStream", in: "Base", ["CApusOpenSSL"]),

        // Actors: one actor and its run
        core("WorkflowCore", in: "Actors"),
        core("MailboxCore", in: "Actors", [deque]),
        inC("CApusGuests", in: "Actors"),
        core("ScheduleCore", in: "Actors", ["TimeZones"]),
        core("LimitCore", in: "Actors", ["ClientProtocol", deque]),
        core("StreamCore", in: "Actors", ["ClientProtocol"]),
        core("ConnectionCore", in: "Actors", ["AccessCore", "ClientProtocol", deque]),
        host(
            "ActorHost", in: "Actors",
            [
                "Apus", "DeclaredTypes", "WorkflowCore", "MailboxCore", "ScheduleCore", "StreamCore",
                "AccessCore", "ClientProtocol", "PartitionStore", "ActorDatabase", "CApusAllocator",
                "CApusGuests", "ReplyChannels", "LimitCore", "ConnectionCore", "ApusTracing",
                "TimeZones", deque, heap, logging,
            ]),

        host("StoreInMemory", in: "Actors", ["ActorHost", "PartitionStore"]),

        // Storage: what lasts
        library("CApusSQLite", in: "Storage", pkgConfig: "sqlite3", apt: "libsqlite3-dev", brew: "sqlite"),
        inC("CApusCaptureVFS", in: "Storage", ["CApusSQLite"]),
        inC("CApusGatherVFS", in: "Storage", ["CApusSQLite"]),
        driver("SQLiteDriver", in: "Storage", ["CApusSQLite", "CApusGatherVFS"]),
        driver("DurableFiles", in: "Storage"),
        driver("ActorDatabase", in: "Storage", ["CApusSQLite", "CApusCaptureVFS", "SQLValues"]),
        driver(
            "PartitionStore", in: "Storage",
            ["SQLiteDriver", "DurableFiles", "ReplicationCore", "WorkflowCore", "CApusAllocator", deque]),

        // Gateway: the client protocol and its server
        core("AccessCore", in: "Gateway"),
        core("ClientProtocol", in: "Gateway", ["AccessCore", "SQLValues"]),
        core("ClientRouting", in: "Gateway", ["ClientProtocol"]),
        core("SessionCore", in: "Gateway", ["ClientProtocol"]),
        driver("JWTAuthentication", in: "Gateway", ["AccessCore", "ClientProtocol", jwtKit, logging]),
        driver("ReplyChannels", in: "Gateway", ["ClientProtocol"]),
        driver("NodeTransport", in: "Gateway", ["ClientRouting"] + nio),
        driver(
            "ApusTLS", in: "Gateway", [nioSSL, .product(name: "NIOTLS", package: "swift-nio")] + nio),
        driver("ApusClientTLS", in: "Gateway", ["NodeTransport", withTLS("ApusTLS")]),
        driver("HTTPRequests", in: "Gateway", ["ApusTLS", "ClientRouting", "NodeTransport", httpClient]),
        inC("CApusInspector", embedding: "inspector"),
        host("GatewayTLS", in: "Gateway", ["ApusTLS", "ClientGateway", logging]),
        host(
            "ClientGateway", in: "Gateway",
            [
                "ApusTracing", "CApusInspector", "AccessCore", "ClientProtocol", "SessionCore",
                "CApusOpenSSL", "ReplyChannels", logging,
            ] + nio),

        // Cluster: many nodes
        library("CApusLibUV", in: "Cluster", pkgConfig: "libuv", apt: "libuv1-dev", brew: "libuv"),
        core("MembershipCore", in: "Cluster"),
        core("ConsensusCore", in: "Cluster"),
        core("PlacementCore", in: "Cluster", ["AccessCore"]),
        core("ControlCore", in: "Cluster", ["ConsensusCore", "PlacementCore", "ClientProtocol"]),
        core("ReplicationCore", in: "Cluster", [deque]),
        core("ReplicationRounds", in: "Cluster", ["ReplicationCore", "PlacementCore"]),
        core("MeshProtocol", in: "Cluster"),
        driver("ConsensusStore", in: "Cluster", ["SQLiteDriver", "DurableFiles", "ConsensusCore"]),
        driver("MeshTransport", in: "Cluster", ["CApusLibUV", "CApusOpenSSL", "TLSStream", "MeshProtocol"]),
        host(
            "ClusterMembership", in: "Cluster",
            [
                "MeshTransport", "MeshProtocol", "PlacementCore", "ConsensusCore", "ConsensusStore",
                "PartitionStore", "DurableFiles", "ClientProtocol", "MembershipCore", "AccessCore",
            ]),
        host(
            "ClusterHost", in: "Cluster",
            [
                "ActorHost", "ConsensusCore", "ConsensusStore", "ControlCore", "PlacementCore",
                "ReplicationCore", "ReplicationRounds", "PartitionStore", "MeshProtocol", "MeshTransport",
                "ClusterMembership", "ClientProtocol", "MailboxCore", "MembershipCore", "AccessCore",
                "ReplyChannels", logging, deque,
            ]),

        // API: what users import
        authoring(
            "Apus",
            [
                "SQLValues", "DeclaredTypes", "WorkflowCore", "ScheduleCore", "StreamCore", "AccessCore",
                "ClientProtocol", "ConnectionCore", httpTypes,
            ]),
        authoring("ApusTracing", ["AccessCore", "ClientProtocol", tracing]),
        authoring("ApusModels", ["Apus", "ClientProtocol", "DeclaredTypes"]),
        authoring("ApusModelWire", ["Apus", "ApusEventStream", "ApusModels"]),
        client(
            "ApusClient",
            [
                "Apus", "ApusTracing", "StreamCore", "ConnectionCore", "ClientProtocol", "ClientRouting",
                "NodeTransport", logging,
            ]
                + nio),
        host(
            "ApusHTTP", in: "API",
            [
                "Apus", "ApusTracing", "ApusEventStream", "ClientProtocol", "HTTPRequests", "SQLValues",
                deque,
                httpClient,
            ] + nio),
        host(
            "ApusProviders", in: "API",
            ["Apus", "ApusEventStream", "ApusHTTP", "ApusModelWire", "ApusModels"]),
        host("ApusAgents", in: "API", ["Apus", "ApusTracing", "ApusModels", "ApusProviders", httpTypes]),
        host(
            "NodeAssembly", in: "API",
            [
                "ActorHost", "Apus", "ClientGateway", "ClientProtocol", "ClusterHost", "ClusterMembership",
                "DeclaredTypes", "ApusClientTLS", "MembershipCore", "MeshProtocol", "PartitionStore",
                "PlacementCore", "AccessCore", "DurableFiles", "ReplicationCore", logging,
            ] + nio),
        program(
            "ApusNode", in: "API",
            [
                metrics, lifecycle, "ActorHost", "Apus", "ClientGateway", "ClientProtocol",
                "ClusterMembership", "MeshProtocol",
                "NodeAssembly", "CApusGuests", withTLS("GatewayTLS"), "AccessCore", "JWTAuthentication",
                .target(name: "ApusHTTP", condition: .when(traits: ["JWT"])), logging, arguments,
            ]),
        program(
            "ApusTesting", in: "API",
            [
                "ActorHost", "Apus", "ApusClient", "ApusModels", "ClientGateway", "ClientProtocol",
                "MailboxCore", "PartitionStore", "StoreInMemory", "AccessCore", "ReplyChannels", logging,
            ]),

        // Tools: the programs that operators run
        program(
            "OperatorCommands", in: "Tools",
            [
                "ApusClient", "ApusClientTLS", "ApusHTTP", crypto,
                "HTTPRequests", "ClientProtocol", "SQLValues", "SQLiteDriver", "PartitionStore",
                "DurableFiles", "MailboxCore", "WorkflowCore", "AccessCore", "DeclaredTypes", arguments,
            ] + nio),
        program(
            "LoadVerifier", in: "Tools",
            ["ApusClient", "OperatorCommands", "HTTPRequests", "ClientProtocol", arguments] + nio),
        start("ApusCommand", ["OperatorCommands"]),
        start("apus-load", ["LoadVerifier"]),

        // Not dependencies, but siblings that the demo starts: see the goal `run` of the Makefile.
        start("Demo", ["OperatorCommands", "HTTPRequests"] + nio),

        // Examples, compiled with default settings like a user's package
        .target(
            name: "ExampleActors", dependencies: ["Apus", "ApusAgents", "ApusHTTP"], path: "Examples",
            exclude: otherExampleFiles + exampleTests, sources: exampleActors),
        .testTarget(
            name: "ExampleTests",
            dependencies: ["ExampleActors", "Apus", "ApusAgents", "ApusClient", "ApusTesting"],
            path: "Examples", exclude: otherExampleFiles + exampleActors, sources: exampleTests),
        .executableTarget(
            name: "ExampleNode", dependencies: ["ExampleActors", "ApusNode"], path: "Examples/ExampleNode"),
        .executableTarget(
            name: "ChatNode", dependencies: ["ExampleActors", "ApusAgents", "ApusNode"],
            path: "Examples/Chat/Node"),

        // Nodes and mock services for load tests, chaos runs and the manual's transcripts
        .target(
            name: "AnnouncedPrograms", dependencies: ["Apus", "ExampleActors"],
            path: "Tests/Support/AnnouncedPrograms"),
        .executableTarget(
            name: "Announced", dependencies: ["AnnouncedPrograms", "ApusNode"],
            path: "Tests/Support/Announced"),
        .executableTarget(
            name: "SteeredShop", dependencies: ["Apus", "ApusHTTP", "ApusNode"],
            path: "Tests/Support/SteeredShop"),
        support("OutsideWorldServer", nio),
        supportingProgram("OutsideWorld", ["OutsideWorldServer"]),
        support("StubHTTPServer", nio),
        support("ScriptedModelServer", ["ApusModels", "StubHTTPServer"]),
        supportingProgram("ScriptedModelProgram", ["ScriptedModelServer"]),
        support("PythonPrograms"),

        // The cluster in one process, in virtual time, on disks with faults
        .target(name: "CFaultyDisk", dependencies: ["CApusSQLite"], path: "Tests/Support/CFaultyDisk"),
        support("FaultyDisk", ["CFaultyDisk", "DurableFiles"]),
        support(
            "Simulator",
            [
                "ActorHost", "Apus", "ClientProtocol", "ClientRouting", "ConsensusCore", "ControlCore",
                "SessionCore", "FaultyDisk", "MailboxCore", "MembershipCore", "MeshProtocol",
                "PartitionStore", "PlacementCore", "ReplicationCore", "ReplicationRounds", "WorkflowCore",
                heap, logging,
            ]),
        supportingProgram("simulate", ["Simulator"]),
        // Its tests visit millions of states.
        support("ProtocolModel", optimised: true),

        // Faults for real clusters, and the proof that they did no harm
        support("Linearizability"),
        support(
            "ChaosProbe",
            ["OperatorCommands", "HTTPRequests", "ClientProtocol", "Linearizability", arguments] + nio),
        supportingProgram("apus-probe", ["ChaosProbe"]),
        support("FaultProxy", ["CApusLibUV", "MeshProtocol", "MeshTransport", arguments, deque]),
        supportingProgram("apus-proxy", ["FaultProxy"]),

        support("TestAids", []),
        support("TestCertificates", ["CApusOpenSSL"]),
        support("RecordedTraces", [tracing]),
        support("CuttingProxy", nio),

        // Actors for tests
        support("FakeActors", ["ClientProtocol"]),
        support(
            "WorkflowTrials",
            [
                "Apus", "ActorHost", "PartitionStore", "ClientProtocol", "StoreInMemory", "WorkflowCore",
                "TestAids", logging,
            ]),
        support("RandomWorkflows", ["WorkflowTrials", "Apus", "ActorHost", "ClientProtocol", logging]),
        // With bugs; optimised, as users' code is.
        support("RogueActors", ["Apus"], optimised: true),
        supportingProgram("RogueNode", ["RogueActors", "ApusNode"]),
        // For Scripts/count-instructions.
        supportingProgram(
            "count-steps",
            ["Apus", "ActorHost", "ClientProtocol", "ApusIdentifiers", "StoreInMemory", logging]),
        // Written against an earlier release.
        .executableTarget(
            name: "ReleasedProgram", dependencies: ["Apus", "ApusClient", "ApusNode"],
            path: "Tests/Released/6164b99", exclude: ["data.tar.gz"]),
        .executableTarget(
            name: "SecondReleasedProgram", dependencies: ["Apus", "ApusClient", "ApusHTTP", "ApusNode"],
            path: "Tests/Released/36ae3b2", exclude: ["data.tar.gz"]),

        tests("IdentifiersTests", in: "Base"),
        tests("ByteCodingTests", in: "Base"),
        tests("TimeAndChanceTests", in: "Base"),
        tests(of: "TimeZones", in: "Base"),
        tests(of: "DeclaredTypes", in: "Base"),

        tests(of: "WorkflowCore", in: "Actors"),
        tests(of: "MailboxCore", in: "Actors"),
        tests(of: "ScheduleCore", in: "Actors", ["TimeZones"]),
        tests(of: "LimitCore", in: "Actors", ["ClientProtocol"]),
        tests(of: "StreamCore", in: "Actors", ["ClientProtocol"]),
        tests(of: "ConnectionCore", in: "Actors", ["AccessCore", "ClientProtocol"]),
        tests(
            of: "ActorHost", in: "Actors",
            [
                "RecordedTraces", "ReplyChannels", "StreamCore", "LimitCore",
                "Apus", "WorkflowTrials", "RogueActors", "PartitionStore", "ClientProtocol", "MailboxCore",
                "WorkflowCore", "DeclaredTypes", "TestAids", "ScheduleCore", "TimeZones", logging,
            ]),
        tests(of: "RandomWorkflows", in: "Actors", ["ActorHost"]),

        tests(of: "SQLiteDriver", in: "Storage", ["FaultyDisk"]),
        tests(of: "ActorDatabase", in: "Storage", ["CApusSQLite"]),
        tests(
            of: "PartitionStore", in: "Storage",
            ["DurableFiles", "FaultyDisk", "ReplicationCore", "SQLiteDriver"]),

        tests(of: "AccessCore", in: "Gateway"),
        tests(of: "ClientProtocol", in: "Gateway"),
        tests(of: "ClientRouting", in: "Gateway", ["ClientProtocol"]),
        tests(of: "SessionCore", in: "Gateway", ["ClientProtocol"]),
        tests(
            of: "ClientGateway", in: "Gateway",
            ["AccessCore", "SessionCore", "ClientProtocol", "FakeActors", logging] + nio),

        tests(of: "MembershipCore", in: "Cluster"),
        tests(of: "ConsensusCore", in: "Cluster"),
        tests(of: "ConsensusStore", in: "Cluster", ["ConsensusCore", "FaultyDisk", "SQLiteDriver"]),
        tests(of: "PlacementCore", in: "Cluster", ["AccessCore"]),
        tests(of: "ControlCore", in: "Cluster", ["ConsensusCore", "PlacementCore", "ClientProtocol"]),
        tests(of: "ReplicationCore", in: "Cluster"),
        tests(of: "ReplicationRounds", in: "Cluster", ["ReplicationCore", "PlacementCore"]),
        tests(of: "MeshProtocol", in: "Cluster"),
        tests(of: "MeshTransport", in: "Cluster", ["MeshProtocol", "TLSStream", "CApusLibUV"]),
        tests(
            of: "ClusterMembership", in: "Cluster",
            [
                "MeshTransport", "MeshProtocol", "PlacementCore", "ConsensusCore", "ConsensusStore",
                "PartitionStore", "ClientProtocol", "MembershipCore", "SQLiteDriver",
            ]),
        tests(
            of: "ClusterHost", in: "Cluster",
            [
                "ReplyChannels",
                "ClusterMembership", "ActorHost", "Apus", "ClientProtocol", "ControlCore", "ConsensusCore",
                "ConsensusStore", "PlacementCore", "ReplicationCore", "MailboxCore", "MembershipCore",
                "PartitionStore", "MeshProtocol", "MeshTransport", logging,
            ]),
        tests("SimulationTests", in: "Cluster", ["Simulator", "Linearizability", "MembershipCore"]),

        tests(of: "ApusTesting", in: "API", ["Apus", "ApusClient", "ClientProtocol", "ClientRouting"]),
        tests(
            of: "ApusClient", in: "API",
            ["ClientGateway", "ClientProtocol", "CuttingProxy", "FakeActors", logging] + nio),
        tests(
            of: "ApusHTTP", in: "API",
            [
                "Apus", "ActorHost", "AnnouncedPrograms", "ClientGateway", "ClientProtocol", "CApusOpenSSL",
                "FakeActors", "OutsideWorldServer", "SessionCore", "GatewayTLS", "TestCertificates",
                "WorkflowTrials", "ApusEventStream", "StubHTTPServer", logging,
            ] + nio),
        tests(
            of: "ApusProviders", in: "API",
            [
                "Apus", "ApusEventStream", "ApusModelWire", "ApusModels", "PythonPrograms",
                "ScriptedModelServer", "StubHTTPServer", "WorkflowCore",
            ]),
        tests(
            "NodeTests", in: "API",
            [
                "RecordedTraces", "StubHTTPServer", "ApusHTTP", metrics, lifecycle, "AccessCore",
                "JWTAuthentication", "ApusTesting",
                "ApusNode", "NodeAssembly", "ActorHost", "Apus", "ApusClient", "PartitionStore", "TestAids",
                "ClientGateway", "OperatorCommands", "MeshTransport", "ClusterMembership", "ClientProtocol",
                "MeshProtocol", "PlacementCore", "WorkflowCore", "HTTPRequests", "CuttingProxy",
                "PythonPrograms", logging,
                arguments,
            ] + nio),
        tests(
            of: "ApusAgents", in: "API",
            [
                "RecordedTraces", "ActorHost", "ApusClient", "ApusHTTP", "ApusTesting", "ClientProtocol",
                "DeclaredTypes", "PythonPrograms", "ScriptedModelServer", "StoreInMemory",
            ]),
        tests(
            "ProductTests", in: "API",
            [
                "GatewayTLS", "PythonPrograms", "TestCertificates",
                jwtKit,
                "RecordedTraces", "StubHTTPServer", "ApusHTTP", "JWTAuthentication",
                "ApusAgents",
                "ApusClient", "ReplyChannels", "StreamCore",
                "ActorHost", "Apus", "ClientGateway", "ClientProtocol", "ClusterMembership", "HTTPRequests",
                "MeshProtocol", "MeshTransport", "NodeAssembly", "OperatorCommands", "TestAids", logging,
                arguments,
            ] + nio),
        tests(
            "ReadmeTests", in: "API",
            ["ApusAgents", "Apus", "ApusHTTP", "ApusNode", "ApusClient", "ApusTesting"]),

        tests(
            "OperatorTests", in: "Tools", ["OperatorCommands", "HTTPRequests", "ClientProtocol", arguments]),
        tests(
            of: "LoadVerifier", in: "Tools",
            [
                "NodeAssembly", "AnnouncedPrograms", "OutsideWorldServer", "ClientGateway", "ClientProtocol",
                "FakeActors", "OperatorCommands", logging, arguments,
            ]),
        tests(
            "BackupTests", in: "Tools",
            [
                "NodeAssembly", "Apus", "ApusClient", "ClientProtocol", "OperatorCommands", "ActorHost",
                "PartitionStore", "AccessCore", "ClientGateway", "ClusterMembership", "ConsensusCore",
                "ConsensusStore", "PlacementCore", "SQLiteDriver", "PythonPrograms", logging, arguments,
            ]),
        tests("OutsideWorldTests", in: "Tools", ["OutsideWorldServer"]),
        // Runs the programs themselves, so they are built with it.
        tests(
            "ProcessTests", in: "Tools",
            [
                "ChatNode", "ApusHTTP", "ApusModels", "ScriptedModelServer",
                "Announced", "OutsideWorld", "ApusCommand", "RogueNode", "RogueActors", "ReleasedProgram",
                "FaultProxy", "Linearizability", "ClusterMembership", "MeshTransport", "MeshProtocol",
                "PartitionStore", "PlacementCore", "ApusClient", "ClientProtocol", "LoadVerifier",
                "OperatorCommands", "TestAids", "SteeredShop", "SecondReleasedProgram", "TestCertificates",
            ] + nio),

        // Tests of the tests, and of the house
        tests(of: "Linearizability", in: "Support"),
        tests(of: "ProtocolModel", in: "Support"),
        tests(
            of: "ChaosProbe", in: "Support",
            [
                "LoadVerifier", "Linearizability", "NodeAssembly", "Apus", "OperatorCommands", logging,
                arguments,
            ] + nio),
        tests(of: "FaultProxy", in: "Support", ["MeshTransport", "MeshProtocol"]),
        .target(
            name: "FuzzTargets",
            dependencies: common + [
                "WorkflowCore", "ClientProtocol", "SessionCore", "MailboxCore", "ScheduleCore", "AccessCore",
                "PartitionStore", "ActorHost", "ClientGateway", "OperatorCommands", "ReplicationCore",
                "PlacementCore", "ConsensusCore", "ControlCore", "ConsensusStore", "MembershipCore",
                "MeshProtocol", "MeshTransport", "ClusterMembership", "ClusterHost", "TimeZones",
                "StreamCore", "ConnectionCore", "LimitCore",
                "ApusEventStream", "ApusModelWire", "ApusModels",
            ], path: "Tests/Fuzz/FuzzTargets", swiftSettings: house),
        tests("FuzzTests", in: "Fuzz", ["FuzzTargets"]),
        tests("TidyTests", in: "House"),
        tests(
            "ReferenceTests", in: "House",
            [
                "OperatorCommands", "LoadVerifier", "ApusNode", "ApusClient", "Apus", "ActorHost",
                "ActorDatabase", "WorkflowCore", "MailboxCore", "ScheduleCore", "PlacementCore", "AccessCore",
                "ClientGateway", "ClientProtocol", "SessionCore", "StreamCore", "ConnectionCore", arguments,
            ]),
    ],
    swiftLanguageModes: [.v6]
)

// Only `make docs` needs the plugin, so packages that depend on Apus do not fetch it.
if Context.environment["APUS_DOCS"] != nil {
    package.dependencies.append(
        .package(url: "https://github.com/swiftlang/swift-docc-plugin", from: "1.5.0"))
}
