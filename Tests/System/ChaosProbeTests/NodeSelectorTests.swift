import Testing

@testable import ChaosProbe

@Suite("Probe node selection") struct NodeSelectorTests {
    @Test("Retries avoid a silent node, however many other calls start in between", arguments: 0..<6)
    func retriesAvoidSilentNode(othersBetween: Int) {
        var choice = NodeSelector(nodes: 3)
        for node in [0, 1, 2, 0, 2] { choice.recordSuccess(at: node) }
        var visited = [1]
        for _ in 0..<4 {
            for _ in 0..<othersBetween { _ = choice.nextNode() }
            visited.append(choice.retryNode(after: visited[visited.count - 1]))
        }
        #expect(visited == [1, 2, 0, 2, 0])
    }

    @Test("First attempts reach every node, and a single node is retried") func firstAttemptsReachEveryNode()
    {
        var choice = NodeSelector(nodes: 3)
        let firsts = (0..<4).map { _ in choice.nextNode() }
        #expect(firsts == [0, 1, 2, 0])
        #expect(NodeSelector(nodes: 1).retryNode(after: 0) == 0)
    }
}
