import ApusBase
import ApusStorage
import CApusTraps
import Foundation
import Logging
import Synchronization

/// A memory-mapped file that shows which actors' code is running. The kernel keeps its contents however the
/// process ends, so the next process can attribute the exit (D55). It is never synced.
///
/// The file has `wordCount` 64-bit words, followed by `Saved` as JSON. A *marker* is a word that contains an
/// `ExitMark` and an `ExitEvidence.Activity`, or zero if it is free.
///
/// `@unchecked Sendable`: each marker has one owner, and `state` protects the text in the file.
package final class ExitLedger: @unchecked Sendable {
    package typealias Marker = UnsafeMutablePointer<UInt64>

    /// The index of each record's first word. A record has a time, which is zero while it is absent.
    /// `exitCall` and `memoryGrowth` continue with an actor's mark and a text, and `trial` with a count and
    /// that many marks.
    package enum Record: Int {
        case foreignThread = 0, lowMemory = 2, exitCall = 8, memoryGrowth = 72, trial = 136

        fileprivate var timeIndex: Int { rawValue }
        fileprivate var markIndex: Int { rawValue + 1 }
        fileprivate var countIndex: Int { rawValue + 1 }
        /// The index of the first word of the text, or of the marks of `trial`.
        fileprivate var bodyIndex: Int { rawValue + 2 }
    }

    /// The contents of a marker that names an actor.
    private struct MarkerValue {
        static let activityMask: UInt64 = 3

        let mark: ExitMark
        let activity: ExitEvidence.Activity

        /// Returns nil if the marker is free, or if its thread has not run an actor's code yet.
        init?(_ word: UInt64) {
            mark = word & ~Self.activityMask
            guard mark != 0, let activity = ExitEvidence.Activity(rawValue: word & Self.activityMask) else {
                return nil
            }
            self.activity = activity
        }
    }

    /// The words of the file that an earlier process left behind.
    private struct PreviousFile {
        let bytes: [UInt8]

        func word(_ index: Int) -> UInt64 {
            bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: index * wordBytes, as: UInt64.self) }
        }

        func contains(_ record: Record) -> Bool { word(record.timeIndex) != 0 }

        func text(of record: Record) -> String {
            let field = bytes[(record.bodyIndex * wordBytes)...].prefix(textBytesMax)
            return String(decoding: field.prefix { $0 != 0 }, as: UTF8.self)
        }

        /// Returns the cause that an `exitCall` or `memoryGrowth` record describes.
        func actorCause(in record: Record) -> ExitEvidence.Cause {
            let text = text(of: record)
            // `_exit()` must be safe in a signal handler, so it writes no text.
            let reason = text.isEmpty ? "user code called _exit()" : text
            return .actor(word(record.markIndex), reason: reason)
        }

        /// The strongest activity of each actor that has a marker.
        var activities: [ExitMark: ExitEvidence.Activity] {
            let markers = (Array(threadMarkers) + suspensionMarkers).map(word)
            var activities: [ExitMark: ExitEvidence.Activity] = [:]
            // Sort, so that a stronger activity replaces a weaker one.
            for marker in markers.filter({ $0 != 0 }).sorted().compactMap(MarkerValue.init) {
                activities[marker.mark] = marker.activity
            }
            return activities
        }

        /// Returns the suspects that were being retried at `time`. An old trial is no evidence.
        func trial(at time: UInt64) -> Set<ExitMark> {
            let trialEnd = word(Record.trial.timeIndex) &+ SuspectQueue.trialMicros
            guard time < trialEnd else { return [] }
            let count = min(Int(clamping: word(Record.trial.countIndex)), trialMarksMax)
            return Set((0..<count).map { word(Record.trial.bodyIndex + $0) })
        }
    }

    private struct Saved: Codable {
        var version: Int = 1
        /// After a reboot, the file may be any mixture of old pages.
        var bootID: String?
        var suspects: ExitSuspects = ExitSuspects()
    }

    private static let textBytesMax: Int = 480
    private static let trialMarksMax: Int = 118
    /// Each thread's marker has its own cache line.
    private static let threadMarkers: StrideTo<Int> = stride(from: 256, to: 2_304, by: 8)
    private static let suspensionMarkers: Range<Int> = 2_304..<wordCount
    private static let wordCount: Int = 3_072
    private static let wordBytes: Int = 8
    private static let savedOffset: Int = wordCount * wordBytes
    /// The number of adjacent markers that `markSuspended` tries.
    private static let probesMax: Int = 8
    private static let freeMarker: UInt64 = 0
    /// The marker of a thread that has not run an actor's code yet.
    private static let reservedMarker: UInt64 = 1
    /// The ledger that accounts for hooks, and for threads that belong to no actor.
    static let processOwner: Mutex<ExitLedger?> = Mutex(nil)

    private let path: String
    private let file: UnsafeMutableRawBufferPointer
    private let words: Marker
    private let state: Mutex<(saved: Saved, queue: SuspectQueue)>
    /// The conclusions from earlier processes, as of the start of this one.
    package let history: ExitSuspects

    /// Examines the previous process's file, and replaces it. Returns nil if the file cannot be created.
    /// - Parameter ownsProcess: Whether the process runs only this node. Otherwise a trap on an unknown
    ///   thread is no evidence against any actor.
    package init?(directory: String, ownsProcess: Bool, logger: Logger) {
        path = directory + "/running"
        let bootID = ProcessMemory().readFile("/proc/sys/kernel/random/boot_id")
        history = Self.loadHistory(at: path, bootID: bootID, logger: logger)
        let saved = Saved(bootID: bootID, suspects: history)
        let mapping = Self.createMappedFile(at: path, containing: saved)
        guard let mapping, let address = mapping.baseAddress else {
            logger.warning("cannot create \(path); the node cannot identify an actor that ends its process")
            return nil
        }
        file = mapping
        words = address.assumingMemoryBound(to: UInt64.self)
        state = Mutex((saved, SuspectQueue(history, processStart: RunningClock.shared.micros)))
        // The first access to this static property installs the handler, once for the whole process.
        _ = Self.installExitHandler
        guard ownsProcess else { return }
        apus_ledger_watch_process(words + Record.foreignThread.timeIndex, words + Record.exitCall.timeIndex)
        Self.processOwner.withLock { $0 = self }
    }

    deinit { munmap(file.baseAddress, file.count) }

    /// Returns the conclusions from the previous process's file, and logs the cause of its exit if known.
    private static func loadHistory(at path: String, bootID: String?, logger: Logger) -> ExitSuspects {
        // The file is absent after a graceful stop, and an unreadable file is no evidence.
        let bytes = try? StoreFile.read(path)
        guard let bytes, let previous = decode(bytes, bootID: bootID) else { return ExitSuspects() }
        if let cause = previous.cause { logger.critical("the previous process ended: \(cause)") }
        return previous.history
    }

    /// Writes a file without records or markers, and maps it. Returns nil after any failure, because a node
    /// can run without a ledger.
    private static func createMappedFile(
        at path: String, containing saved: Saved
    ) -> UnsafeMutableRawBufferPointer? {
        do {
            let json = try JSONEncoder().encode(saved)
            let contents = [UInt8](repeating: 0, count: savedOffset) + json
            try StoreFile.replace(path, with: contents, syncName: false)
            let address = apus_ledger_map(path, contents.count)
            return address.map { UnsafeMutableRawBufferPointer(start: $0, count: contents.count) }
        } catch {
            return nil
        }
    }

    /// Deletes the file after a graceful stop, which clears all suspicion.
    package func close() { try? StoreFile.remove(path) }

    private static var now: UInt64 { SystemClock().reading().wall.rawValue }

    // MARK: Reading the evidence

    /// Adds the exit that a file describes to the file's history. Returns nil if the file is unusable.
    package static func decode(_ file: [UInt8], bootID: String?) -> (history: ExitSuspects, cause: String?)? {
        let json = Data(file.dropFirst(savedOffset))
        guard var last = try? JSONDecoder().decode(Saved.self, from: json) else { return nil }
        guard last.version == Saved().version, last.bootID == bootID else { return nil }
        // The JSON follows the words, so the file contains them all.
        let exit = evidence(in: PreviousFile(bytes: file))
        last.suspects.add(exit, now: now)
        return (last.suspects, exit.summary)
    }

    /// Determines the cause of an exit from the most specific record in the file.
    private static func evidence(in file: PreviousFile) -> ExitEvidence {
        let actors = file.activities

        func evidence(from record: Record, cause: ExitEvidence.Cause) -> ExitEvidence {
            let time = file.word(record.timeIndex)
            return ExitEvidence(cause: cause, time: time, actors: actors, trial: file.trial(at: time))
        }

        if file.contains(.exitCall) {
            return evidence(from: .exitCall, cause: file.actorCause(in: .exitCall))
        }
        if file.contains(.foreignThread) { return evidence(from: .foreignThread, cause: .foreignThread) }
        // Growth explains the exit only if the call that caused it had not returned.
        let isStillGrowing = actors[file.word(Record.memoryGrowth.markIndex)] == .blocking
        if file.contains(.memoryGrowth), isStillGrowing {
            return evidence(from: .memoryGrowth, cause: file.actorCause(in: .memoryGrowth))
        }
        if file.contains(.lowMemory) { return evidence(from: .lowMemory, cause: .lowMemory) }
        // No record has the time of the exit, so use the time of this restart.
        return ExitEvidence(cause: .unknown, time: now, actors: actors)
    }

    // MARK: Leaving evidence

    /// Gives the calling thread a marker, unless none is free. `apus_thread_retire` frees it.
    package func attach(_ thread: UnsafeMutablePointer<apus_actor_thread>) {
        for index in Self.threadMarkers {
            let marker = words + index
            let isClaimed = apus_marker_replace(marker, Self.freeMarker, Self.reservedMarker)
            if isClaimed {
                thread.pointee.marker = marker
                return
            }
        }
        thread.pointee.marker = nil
    }

    /// Marks an actor's step or action as suspended until the caller passes the marker to `free`.
    /// - Returns: nil if so much code is suspended that it is no useful evidence.
    package func markSuspended(_ mark: ExitMark) -> Marker? {
        let range = Self.suspensionMarkers
        // Probe as in a hash table, so that the cost is constant however many markers are in use.
        let hash = mark >> 32  // The lowest bits are the same in every mark.
        let offset = Int(hash % UInt64(range.count - Self.probesMax))
        let first = words + range.lowerBound + offset
        let value = mark | ExitEvidence.Activity.suspended.rawValue
        for marker in first..<(first + Self.probesMax) {
            let isClaimed = apus_marker_replace(marker, Self.freeMarker, value)
            if isClaimed { return marker }
        }
        return nil
    }

    /// Frees a marker atomically, because other shards may be probing it.
    package static func free(_ marker: Marker?) { apus_marker_free(marker) }

    /// Records a possible cause of the next exit that blames no actor. For a record with further words, call
    /// this last, because the time makes the record valid.
    package func note(_ record: Record) { words[record.timeIndex] = Self.now }

    /// Records that an actor may cause the next exit. A long `reason` is truncated.
    package func note(_ record: Record, _ mark: ExitMark, reason: String) {
        assert(record == .exitCall || record == .memoryGrowth, "only these records have room for a text")
        let terminatedText = Array(reason.prefix(bytes: Self.textBytesMax - 1).utf8) + [0]
        let start = record.bodyIndex * Self.wordBytes
        state.withLock { _ in file[start..<start + terminatedText.count].copyBytes(from: terminatedText) }
        words[record.markIndex] = mark
        note(record)
    }

    /// Retracts a possible cause.
    package func withdraw(_ record: Record) {
        // Avoid a needless write, which would make the kernel write the page to disk.
        guard words[record.timeIndex] != 0 else { return }
        words[record.timeIndex] = 0
    }

    private static let installExitHandler: Int32 = atexit { ExitLedger.noteExitCall() }

    /// Records the caller of `exit()`, on whose thread this handler runs: an actor's code, or a thread that
    /// belongs to no actor. Records nothing if an actor thread is outside user code or has no marker.
    private static func noteExitCall() {
        let owner = processOwner.withLock { $0 }
        guard let thread = apus_thread_current()?.pointee else {
            owner?.note(.foreignThread)
            return
        }
        let isInUserCode = thread.visit != 0
        guard isInUserCode, let marker = thread.marker else { return }
        let mark = apus_marker_mark(marker)
        // A thread without a shard uses its own name and the process's ledger.
        let executor = thread.shard.map { Unmanaged<ShardExecutor>.fromOpaque($0).takeUnretainedValue() }
        let threadName = thread.name.map(String.init(cString:))
        let place = executor?.describeCall(thread.visit) ?? threadName ?? "user code"
        let ledger = executor?.exits ?? owner
        ledger?.note(.exitCall, mark, reason: "\(place) called exit()")
    }

    // MARK: Acting on the evidence

    /// Returns whether the actor's code may run, or must wait until other suspects have been retried.
    /// Admitting a suspect puts it on trial, which is recorded in the file as evidence for the next process.
    package func admit(_ mark: ExitMark) -> Bool {
        guard history.suspects[mark] != nil else { return true }
        return state.withLock { state in
            let earlierTrial = state.queue.trial
            let isAdmitted = state.queue.admit(mark, now: RunningClock.shared.micros)
            if state.queue.trial != earlierTrial { noteTrial(state.queue.trial) }
            return isAdmitted
        }
    }

    /// Records the suspects that are being retried, as far as they fit.
    private func noteTrial(_ trial: Set<ExitMark>) {
        let marks = Array(trial.prefix(Self.trialMarksMax))
        (words + Record.trial.bodyIndex).update(from: marks, count: marks.count)
        words[Record.trial.countIndex] = UInt64(marks.count)
        note(.trial)
    }

    /// Returns the actor's strikes that are not yet stored in its record.
    package func strikes(of mark: ExitMark) -> [ExitSuspects.Strike] {
        // A process never adds strikes, so most actors need no lock.
        guard history.strikes[mark] != nil else { return [] }
        return state.withLock { $0.saved.suspects.strikes[mark] ?? [] }
    }

    /// Whether the strikes that are not yet stored suffice for a quarantine.
    package func hasReachedStrikeLimit(_ mark: ExitMark) -> Bool {
        strikes(of: mark).count >= ExitSuspects.strikesMax
    }

    /// Removes an actor's strikes, after they are committed to its record.
    package func removeStrikes(of mark: ExitMark) {
        state.withLock { state in
            state.saved.suspects.strikes[mark] = nil
            // Encoding these numbers and strings cannot fail.
            guard let text = try? JSONEncoder().encode(state.saved) else { return }
            // The text has become shorter, so pad it with spaces.
            let region = file[Self.savedOffset...]
            let padding = Data(repeating: UInt8(ascii: " "), count: region.count)
            region.copyBytes(from: (text + padding).prefix(region.count))
        }
    }
}
