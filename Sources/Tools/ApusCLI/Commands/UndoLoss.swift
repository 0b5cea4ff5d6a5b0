import ApusBackup
import ApusBase
import ApusStorage

/// The data that an undo loses because a deletion removes it and an `ActorImage` does not contain it.
///
/// Images omit blobs because they must fit in memory, and because the saved ones are never deleted.
enum UndoLoss {
    /// The undo destroys the actor.
    case destruction
    /// The actor was deleted after the image was saved, although it may have been created again.
    case earlierDeletion

    /// Returns nil if the undo changes the same actor that the image was saved from, or changes nothing.
    /// - Parameter run: Nil if the actor does not exist.
    init?(restoring image: ActorImage, over run: CurrentRun?) {
        guard image.head?.id != run?.actorID else { return nil }
        self = image.head == nil ? .destruction : .earlierDeletion
    }

    func warning(for address: ActorAddress) -> String {
        switch self {
        case .destruction:
            """
            this undo destroys \(address) with its blobs, retained events, streams and connections, and a \
            second --undo does not bring those back; to keep the blobs, first run `apus backup create`, and \
            later restore that backup; `apus actors export` with a filter saves all of them as files
            """
        case .earlierDeletion:
            """
            \(address) was deleted after this copy was saved, so it returns without its blobs, retained \
            events, streams and connections; to recover the blobs, restore a backup that contains them
            """
        }
    }

    /// The line that follows the result of the command.
    var result: String {
        let advice: String = "to recover blobs, restore a backup that contains them"
        return switch self {
        case .destruction: "a second --undo does not bring back its blobs or retained events; \(advice)"
        case .earlierDeletion: "its earlier blobs and retained events were not restored; \(advice)"
        }
    }
}
