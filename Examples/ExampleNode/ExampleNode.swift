import ApusNode
import ExampleActors

@main
struct ExampleNode {
    static func main() async throws { try await ApusNode.run(ExampleRegistry()) }
}
