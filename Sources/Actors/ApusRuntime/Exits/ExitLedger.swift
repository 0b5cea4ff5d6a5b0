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
    typealias Marker = UnsafeMutablePointer<UInt64>

    /// The index of each record's first word. A record has a time, then a mark, and then any text.
    /// `trial` has a time, a count, and that many marks.
    enum Record: Int {
        case foreignThread = 0, lowMemory = 2, exitCall = 8, memoryGrowth = 72, trial = 136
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
    /// The ledger that accounts for hooks, and for threads that belong to no actor.
    static let processOwner: Mutex<ExitLedger?> = Mutex(nil)

    private let path: String
    private let file: UnsafeMutableRawBufferPointer
    private let words: Marker
    private let state: Mutex<(saved: Saved, queue: SuspectQueue)>
    /// The conclusions from earlier processes, as of the start of this one.
    let history: ExitSuspects

    /// Examines the previous process's file, and replaces it. Returns nil if the file cannot be created.
    /// - Parameter ownsProcess: Whether the process runs only this node. Otherwise a trap on an unknown
    ///   thread is no evidence against any actor.
    package init?(directory: String, ownsProcess: Bool, logger: Logger) {
        path = directory + "/running"
        var saved = Saved(bootID: ProcessMemory().readFile("/proc/sys/kernel/random/boot_id"))
        if let last = Self.decode((try? StoreFile.read(path)) ?? [], bootID: saved.bootID) {
            saved.suspects = last.history
            if let cause = last.cause { logger.critical("the previous process ended: \(cause)") }
        }
        let contents =
            [UInt8](repeating: 0, count: Self.wordCount * 8) + ((try? JSONEncoder().encode(saved)) ?? Data())
        let isWritten = (try? StoreFile.replace(path, with: contents, syncName: false)) != nil
        guard isWritten, let address = apus_ledger_map(path, contents.count) else {
            logger.warning("cannot create \(path); the node cannot identify an actor that ends its process")
            return nil
        }
        file = UnsafeMutableRawBufferPointer(start: address, count: contents.count)
        words = address.assumingMemoryBound(to: UInt64.self)
        history = saved.suspects
        state = Mutex((saved, SuspectQueue(saved.suspects)))
        _ = Self.installExitHandler
        guard ownsProcess else { return }
        apus_ledger_watch_process(words + Record.foreignThread.rawValue, words + Record.exitCall.rawValue)
        Self.processOwner.withLock { $0 = self }
    }

    deinit { munmap(file.baseAddress, file.count) }

    /// Deletes the file after a graceful stop, which clears all suspicion.
    func close() { try? StoreFile.remove(path) }

    private static var now: UInt64 { SystemClock().reading().wall.rawValue }

    // MARK: Reading the evidence

    /// Adds the exit that a file describes to the file's history. Returns nil if the file is unusable.
    package static func decode(_ file: [UInt8], bootID: String?) -> (history: ExitSuspects, cause: String?)? {
        guard var last = try? JSONDecoder().decode(Saved.self, from: Data(file.dropFirst(wordCount * 8))),
            last.version == Saved().version, last.bootID == bootID
        else { return nil }
        let exit = file.withUnsafeBytes(evidence)
        last.suspects.add(exit, now: now)
        return (last.suspects, exit.summary)
    }

    private static func evidence(in file: UnsafeRawBufferPointer) -> ExitEvidence {
        func word(_ index: Int) -> UInt64 { file.loadUnaligned(fromByteOffset: index * 8, as: UInt64.self) }
        func time(_ record: Record) -> UInt64 { word(record.rawValue) }
        func mark(_ record: Record) -> ExitMark { word(record.rawValue + 1) }
        var exit = ExitEvidence(cause: .unknown, time: now, actors: [:])
        // Sort, so that an actor with several markers keeps its strongest activity.
        for marker in (Array(threadMarkers) + suspensionMarkers).map(word).filter({ $0 > 3 }).sorted() {
            exit.actors[marker & ~3] = ExitEvidence.Activity(rawValue: marker & 3)
        }
        let isStillGrowing = exit.actors[mark(.memoryGrowth)] == .blocking
        let causes: [Record] =
            [.exitCall, .foreignThread] + (isStillGrowing ? [.memoryGrowth] : []) + [.lowMemory]
        guard let record = causes.first(where: { time($0) != 0 }) else { return exit }
        exit.time = time(record)
        switch record {
        case .foreignThread: exit.cause = .foreignThread
        case .lowMemory: exit.cause = .lowMemory
        default:
            let text = file[((record.rawValue + 2) * 8)...].prefix(textBytesMax).prefix { $0 != 0 }
            // `_exit()` must be safe in a signal handler, so it writes no text.
            let reason = text.isEmpty ? "user code called _exit()" : String(decoding: text, as: UTF8.self)
            exit.cause = .actor(mark(record), reason: reason)
        }
        if exit.time < time(.trial) &+ SuspectQueue.isolationMicros {
            let count = min(Int(clamping: mark(.trial)), trialMarksMax)
            exit.trial = Set((0..<count).map { word(Record.trial.rawValue + 2 + $0) })
        }
        return exit
    }

    // MARK: Leaving evidence

    /// Gives the calling thread a marker, unless none is free. `apus_thread_retire` frees it.
    func attach(_ thread: UnsafeMutablePointer<apus_actor_thread>) {
        thread.pointee.marker = Self.threadMarkers.first { apus_marker_replace(words + $0, 0, 1) }
            .map { words + $0 }
    }

    /// Marks an actor's step or action as suspended until the caller sets the marker to zero.
    /// - Returns: nil if so much code is suspended that it is no useful evidence.
    func markSuspended(_ mark: ExitMark) -> Marker? {
        let range = Self.suspensionMarkers
        let first = words + range.lowerBound + Int((mark >> 32) % UInt64(range.count - 8))
        return (first..<first + 8).first {
            apus_marker_replace($0, 0, mark | ExitEvidence.Activity.suspended.rawValue)
        }
    }

    /// Records a possible cause of the next exit.
    func note(_ record: Record, _ mark: ExitMark = 0, reason: String? = nil) {
        if let reason {
            let text = Array(reason.prefix(bytes: Self.textBytesMax - 1).utf8) + [0]
            let start = (record.rawValue + 2) * 8
            state.withLock { _ in file[start..<start + text.count].copyBytes(from: text) }
        }
        words[record.rawValue + 1] = mark
        words[record.rawValue] = Self.now
    }

    func withdraw(_ record: Record) { if words[record.rawValue] != 0 { words[record.rawValue] = 0 } }

    /// `exit()` runs this handler on the calling thread, which identifies the actor.
    private static let installExitHandler: Int32 = atexit {
        let owner = ExitLedger.processOwner.withLock { $0 }
        guard let thread = apus_thread_current()?.pointee else { return owner?.note(.foreignThread) ?? () }
        guard thread.visit != 0, let mark = thread.marker.map({ $0.pointee & ~3 }) else { return }
        let executor = thread.shard.map { Unmanaged<ShardExecutor>.fromOpaque($0).takeUnretainedValue() }
        let place =
            executor?.describeCall(thread.visit) ?? thread.name.map(String.init(cString:)) ?? "user code"
        (executor?.exits ?? owner)?.note(.exitCall, mark, reason: "\(place) called exit()")
    }

    // MARK: Acting on the evidence

    /// Returns whether the actor's code may run, or must wait until other suspects have been retried.
    func admit(_ mark: ExitMark) -> Bool {
        guard history.suspects[mark] != nil else { return true }
        return state.withLock { state in
            let earlier = state.queue.trial
            let isAdmitted = state.queue.admit(mark, now: RunningClock.shared.micros) { trial in
                Self.threadMarkers.contains { words[$0] & 2 != 0 && trial.contains(words[$0] & ~3) }
            }
            guard state.queue.trial != earlier else { return isAdmitted }
            let marks = Array(state.queue.trial.prefix(Self.trialMarksMax))
            (words + Record.trial.rawValue + 2).update(from: marks, count: marks.count)
            note(.trial, UInt64(marks.count))
            return isAdmitted
        }
    }

    /// Returns the actor's strikes that are not yet stored in its record.
    func strikes(of mark: ExitMark) -> [ExitSuspects.Strike] {
        history.strikes[mark] == nil ? [] : state.withLock { $0.saved.suspects.strikes[mark] ?? [] }
    }

    /// Removes an actor's strikes, after they are committed to its record.
    func removeStrikes(of mark: ExitMark) {
        state.withLock { state in
            state.saved.suspects.strikes[mark] = nil
            guard let text = try? JSONEncoder().encode(state.saved) else { return }
            // The text has become shorter, so pad it with spaces.
            let space = file[(Self.wordCount * 8)...]
            space.copyBytes(from: (text + Data(repeating: 0x20, count: space.count)).prefix(space.count))
        }
    }
}
