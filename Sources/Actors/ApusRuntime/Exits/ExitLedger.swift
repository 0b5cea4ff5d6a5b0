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
    enum Record: Int {
        case foreignThread = 0, lowMemory = 2, trial = 4, exitCall = 8, memoryGrowth = 72
    }

    private struct Saved: Codable {
        var version: Int = 1
        /// After a reboot, the file may be any mixture of old pages.
        var bootID: String? = ProcessMemory().readFile("/proc/sys/kernel/random/boot_id")
        var suspects: ExitSuspects = ExitSuspects()
    }

    private static let textBytesMax: Int = 480
    /// Each thread's marker has its own cache line.
    private static let threadMarkers: StrideTo<Int> = stride(from: 256, to: 2_304, by: 8)
    private static let suspensionMarkers: Range<Int> = 2_304..<wordCount
    private static let wordCount: Int = 3_072
    /// The ledger that accounts for threads that belong to no actor.
    private static let processOwner: Mutex<ExitLedger?> = Mutex(nil)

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
        var saved = Saved()
        let (bytes, offset) = ((try? StoreFile.read(path)) ?? [], Self.wordCount * 8)
        if let last = try? JSONDecoder().decode(Saved.self, from: Data(bytes.dropFirst(offset))),
            last.version == saved.version, last.bootID == saved.bootID
        {
            let exit = bytes.withUnsafeBytes(Self.evidence)
            saved.suspects = last.suspects
            saved.suspects.add(exit, now: Self.now)
            Self.report(exit, to: logger)
        }
        let contents = [UInt8](repeating: 0, count: offset) + ((try? JSONEncoder().encode(saved)) ?? Data())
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
        apus_ledger_watch_foreign_threads(words + Record.foreignThread.rawValue)
        Self.processOwner.withLock { $0 = self }
    }

    deinit { munmap(file.baseAddress, file.count) }

    /// Deletes the file after a graceful stop, which clears all suspicion.
    func close() { try? StoreFile.remove(path) }

    private static var now: UInt64 { SystemClock().reading().wall.rawValue }

    // MARK: Reading the evidence

    private static func evidence(in file: UnsafeRawBufferPointer) -> ExitEvidence {
        func word(_ index: Int) -> UInt64 { file.loadUnaligned(fromByteOffset: index * 8, as: UInt64.self) }
        func time(_ record: Record) -> UInt64 { word(record.rawValue) }
        func mark(_ record: Record) -> ExitMark { word(record.rawValue + 1) }
        var exit = ExitEvidence(cause: .unknown, time: now, actors: [:])
        // Sort, so that an actor with several markers keeps its strongest activity.
        for marker in (Array(threadMarkers) + suspensionMarkers).map(word).sorted() where marker > 3 {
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
            exit.cause = .actor(mark(record), reason: String(decoding: text, as: UTF8.self))
        }
        if exit.time < time(.trial) &+ SuspectQueue.isolationMicros { exit.trial = mark(.trial) }
        return exit
    }

    private static func report(_ exit: ExitEvidence, to logger: Logger) {
        let suspects = "the \(exit.actors.count) actors that were active are suspects"
        switch exit.cause {
        case .unknown: break
        case .actor(_, let reason): logger.critical("the previous process ended because \(reason)")
        case .lowMemory: logger.error("the previous process ended while memory was low; \(suspects)")
        case .foreignThread:
            logger.error("the previous process ended on a thread that belongs to no actor; \(suspects)")
        }
    }

    // MARK: Leaving evidence

    /// Gives the calling thread a marker, unless none is free. `apus_guest_retire` frees it.
    func attach(_ thread: UnsafeMutablePointer<apus_guest_thread>) {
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
        guard let thread = apus_guest_current()?.pointee else { return owner?.note(.foreignThread) ?? () }
        guard thread.visit != 0, let mark = thread.marker.map({ $0.pointee & ~3 }) else { return }
        let executor = thread.shard.map { Unmanaged<ShardExecutor>.fromOpaque($0).takeUnretainedValue() }
        let place = executor?.describeCall(thread.visit) ?? "an actor's code"
        (executor?.exits ?? owner)?.note(.exitCall, mark, reason: "\(place) called exit()")
    }

    // MARK: Acting on the evidence

    /// Returns whether the actor's code may run, or must wait until other suspects have been retried.
    func admit(_ mark: ExitMark) -> Bool {
        guard history.suspects[mark] != nil else { return true }
        return state.withLock { state in
            let earlier = state.queue.trial?.mark
            defer { if state.queue.trial?.mark != earlier { note(.trial, mark) } }
            return state.queue.admit(mark, now: RunningClock.shared.micros) { other in
                Self.threadMarkers.contains { words[$0] & ~3 == other && words[$0] & 2 != 0 }
            }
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
