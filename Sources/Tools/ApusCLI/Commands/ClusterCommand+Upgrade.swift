import ApusProtocol
import ArgumentParser

extension ClusterCommand {
    struct Upgrade: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Raise the cluster's format version.",
            discussion: """
                Run this command after a rolling upgrade with --keep-format-version, when you no \
                longer need to roll back. Without that flag, the version is raised automatically. \
                Every node must be up and run the new release.

                You cannot undo this command: older releases can no longer open the data directories.
                """)

        @OptionGroup var common: CommonOptions

        func run(on connection: NodeConnection) async throws {
            try await common.send(ClusterAPI.upgrade.request(), to: connection)
        }
    }
}
