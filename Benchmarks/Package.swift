// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "apus-benchmarks",
    platforms: [.macOS(.v26)],
    dependencies: [
        .package(name: "apus", path: ".."),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
    ],
    targets: [
        // Both ends of a connection in plain C, for comparison.
        .target(
            name: "CEcho",
            linkerSettings: [.linkedLibrary("uv"), .linkedLibrary("ssl"), .linkedLibrary("crypto")]),
        .executableTarget(
            name: "bench",
            dependencies: [
                "CEcho",
                .product(name: "Apus", package: "apus"), .product(name: "ApusClient", package: "apus"),
                .product(name: "ApusAgents", package: "apus"),
                .product(name: "ApusInternals", package: "apus"),
                .product(name: "Logging", package: "swift-log"),
            ]),
    ],
    swiftLanguageModes: [.v6]
)
