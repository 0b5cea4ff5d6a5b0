import ApusNode

/// The example program for docs/operating/managing-runs.md.
@main
struct ShopNode {
    static func main() async throws { try await ApusNode.run(Shop()) }
}
