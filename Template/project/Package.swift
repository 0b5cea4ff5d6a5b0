// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "starter",
    platforms: [.macOS(.v26)],
    dependencies: [
        // Add the trait "TLS" for HTTPS, or "JWT" for JSON Web Tokens. Both lengthen the first build.
        .package(name: "apus", path: Context.environment["APUS_SOURCE"] ?? "../..", traits: [])
    ],
    targets: [
        .target(
            name: "AppActors", dependencies: [.product(name: "Apus", package: "apus")],
            // Keeps unused members in release builds, so that Apus can report a hook with a wrong signature.
            swiftSettings: [.unsafeFlags(["-enable-testing"], .when(configuration: .release))]),
        .executableTarget(
            name: "App", dependencies: ["AppActors", .product(name: "ApusNode", package: "apus")]),
        .testTarget(
            name: "AppTests", dependencies: ["AppActors", .product(name: "ApusTesting", package: "apus")]),
    ]
)
