import ApusBase
import ApusStorage
import ApusTransport

/// Chooses the image for `--undo`. Without a selection, it never returns an image that this deployment may
/// have followed with another restore.
///
/// During an upgrade, one deployment can save images both under its timeline and, through an earlier release,
/// without one. Images without a timeline can also be from a copy, so the operator must decide.
struct UndoSource {
    let folder: BackupFolder
    let address: ActorAddress
    let cluster: String
    /// The deployment's timeline, or nil if its node runs an earlier release.
    let timeline: String?

    /// The value of `--cluster` that selects the images without a timeline.
    private var earlierReleaseName: String { cluster + ".earlier" }

    func image(selecting name: String?, warn: (String) -> Void) async throws(OperatorFailure) -> ActorImage {
        try await folder.store.requireMatchingKey()
        if let name, name.hasPrefix(cluster + ".") {
            let selected: ReplacedImages = images(of: name == earlierReleaseName ? nil : name)
            guard let image = try await selected.imageToUndo() else { throw try await absence(in: name) }
            return image
        }
        let unnamed: ReplacedImages = images(of: nil)
        let laterTimelines: [String] = try await unnamed.laterTimelines()
        if let timeline, let own = try await images(of: timeline).imageToUndo() {
            if laterTimelines.contains(timeline) { return own }
            if try await unnamed.count() == 0 { return own }
            throw ambiguity(newer: [earlierReleaseName], older: timeline)
        }
        guard let image = try await unnamed.imageToUndo() else {
            throw try await absence(in: "this deployment")
        }
        if timeline != nil {
            warn("an earlier release saved this copy, and did not record which deployment it is from")
        } else if !laterTimelines.isEmpty {
            throw ambiguity(newer: laterTimelines, older: earlierReleaseName)
        }
        return image
    }

    func images(of timeline: String?) -> ReplacedImages {
        ReplacedImages(of: address, cluster: cluster, timeline: timeline, folder: folder)
    }

    private func ambiguity(newer: [String], older: String) -> OperatorFailure {
        .ended(
            """
            two releases have restored \(address), and the earlier release does not identify its deployment; \
            to undo the last restore, pass --cluster \(newer.joined(separator: " or ")); if that restore was \
            in another deployment, pass --cluster \(older)
            """)
    }

    private func absence(in place: String) async throws(OperatorFailure) -> OperatorFailure {
        var message: String = "\(folder.path) has no record of a restore of \(address) in \(place)"
        var timelines: Set<String> = Set(try await images(of: nil).laterTimelines())
        timelines.formUnion(try await folder.writers())
        for other in timelines.sorted() where other.hasPrefix(cluster + ".") {
            guard try await images(of: other).count() > 0 else { continue }
            message += "; to undo the restore in the deployment \(other), pass that name as --cluster"
        }
        return .ended(message)
    }
}
