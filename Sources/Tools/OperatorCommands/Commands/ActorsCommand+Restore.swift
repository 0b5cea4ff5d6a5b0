import ArgumentParser
import Foundation
import Identifiers
import PartitionStore

extension ActorsCommand {
    struct Restore: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Brings one actor back to what a backup has of it, while all others go on.",
            discussion: """
                Without --yes the command only shows what the actor would be. With it, the actor as it is \
                now goes into the folder first, from where --undo brings it back.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: AddressArguments
        @OptionGroup var time: BackupTime

        @Option(help: ArgumentHelp("The folder of `apus backup create`.", valueName: "folder"))
        var from: String

        @Flag(help: "Take what the last restore has replaced, in place of a backup.")
        var undo = false

        @Flag(help: "Do it.")
        var yes = false

        @Option(help: "Who gives the command, for the run's history; by default $USER.")
        var by: String?

        func validate() throws {
            if undo, time.at != nil { throw ValidationError("say --at or --undo, not both") }
        }

        func run() async throws {
            // The file for --undo holds all of the actor.
            umask(0o077)
            let (address, folder) = (try target.address, BackupFolder(path: from))
            let person = SteeringArguments.person(by)
            try await common.perform { node in
                let restore = ActorRestore(address: address, node: node, folder: folder, person: person)
                let name = undo ? nil : try folder.name(at: time.at)
                let image =
                    if let name { try await restore.image(inBackup: name) } else {
                        try await restore.replacedImage()
                    }
                let source = name.map { "the backup \($0)" } ?? "the copy before its last restore"
                Console.print(["\(address) in \(source):"] + image.summary)
                guard yes else { return Console.print("nothing was changed; --yes restores it") }
                let isParked = try await restore.apply(image, from: source, isUndo: undo)
                Console.print(
                    "\(address) is restored\(isParked ? ", and parked as before" : ""); --undo reverts it"
                )
            }
        }
    }
}
