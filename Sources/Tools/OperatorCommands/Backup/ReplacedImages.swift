import ApusIdentifiers
import ByteCoding
import DurableFiles
import Foundation
import PartitionStore

/// What restores have replaced of one actor: numbered files in `replaced/`, of which none is overwritten.
struct ReplacedImages {
    /// A restore that has kept the actor and not ended. Its repetition must not keep what it has made itself.
    struct Unfinished: Codable {
        /// The number of the image that it brings back, if it undoes a restore.
        var undoes: Int?
        var staysParked: Bool
    }

    private let directory: String
    private let stem: String

    init(of address: ActorAddress, inCluster cluster: String, _ folder: BackupFolder) {
        directory = folder.path + "/replaced"
        stem = directory + "/" + String(XXH64.hash(Array("\(cluster)/\(address)".utf8)), radix: 16)
    }

    private func path(_ number: Int) -> String { "\(stem)-\(number).actor" }
    private var marker: String { stem + ".unfinished" }
    private var count: Int { (0...).first { !DurableFile.exists(path($0 + 1)) } ?? 0 }

    var unfinished: Unfinished? {
        FileManager.default.contents(atPath: marker).flatMap {
            try? JSONDecoder().decode(Unfinished.self, from: $0)
        }
    }

    /// The path of what the last restore has replaced.
    var imageToUndo: String? { numberToUndo > 0 ? path(numberToUndo) : nil }
    private var numberToUndo: Int { unfinished?.undoes ?? count }

    func keep(_ image: ActorImage, isUndo: Bool, staysParked: Bool) throws(OperatorFailure) {
        let restore = Unfinished(undoes: isUndo ? numberToUndo : nil, staysParked: staysParked)
        do {
            try DurableFile.createDirectory(directory)
            try DurableFile.replace(path(count + 1), with: image.encoded())
            try DurableFile.replace(marker, with: Array(JSONEncoder().encode(restore)))
        } catch {
            throw .ended("nothing was restored, because the copy for --undo could not be saved: \(error)")
        }
    }

    func finish() throws(OperatorFailure) {
        do { try DurableFile.remove(marker) } catch { throw .ended("\(error)") }
    }
}
