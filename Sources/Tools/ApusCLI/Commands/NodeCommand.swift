import ArgumentParser

/// A command that works with the node that its common options select.
protocol NodeCommand: AsyncParsableCommand {
    var common: CommonOptions { get }
    /// Performs the command. An `OperatorFailure` is printed and determines the exit code.
    func run(on node: NodeConnection) async throws
}

extension NodeCommand {
    func run() async throws { try await common.perform { try await run(on: $0) } }
}
