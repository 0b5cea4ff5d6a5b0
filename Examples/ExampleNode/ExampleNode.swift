import ApusExampleActors
import ApusNode

/// Serves the kinds of `ExampleRegistry`, and those of the load tests.
@main
struct ExampleNode {
    static func main() async throws { try await ApusNode.run(LoadTestRegistry()) }
}
