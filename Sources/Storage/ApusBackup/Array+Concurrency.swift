extension Array where Element: Sendable {
    /// Maps the elements with at most `width` concurrent tasks, and returns the results in order. Used to
    /// overlap object storage requests.
    package func mapConcurrently<Output: Sendable>(
        width: Int = 4, _ transform: @escaping @Sendable (Element) async throws -> Output
    ) async throws -> [Output] {
        try await withThrowingTaskGroup(of: (Int, Output).self) { group in
            var outputs: [(Int, Output)] = []
            for (index, element) in enumerated() {
                if index >= width, let output = try await group.next() { outputs.append(output) }
                group.addTask { (index, try await transform(element)) }
            }
            for try await output in group {
                outputs.append(output)
            }
            return outputs.sorted { $0.0 < $1.0 }.map(\.1)
        }
    }
}
