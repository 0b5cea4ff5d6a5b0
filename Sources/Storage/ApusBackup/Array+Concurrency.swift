extension Array where Element: Sendable {
    /// Transforms a few elements at a time, which hides the latency of object storage, and keeps the order.
    package func mapConcurrently<Output: Sendable>(
        width: Int = 4, _ transform: @escaping @Sendable (Element) async throws -> Output
    ) async throws -> [Output] {
        try await withThrowingTaskGroup(of: (Int, Output).self) { group in
            var outputs: [(Int, Output)] = []
            for (index, element) in enumerated() {
                if index >= width, let output = try await group.next() { outputs.append(output) }
                group.addTask { (index, try await transform(element)) }
            }
            for try await output in group { outputs.append(output) }
            return outputs.sorted { $0.0 < $1.0 }.map(\.1)
        }
    }
}
