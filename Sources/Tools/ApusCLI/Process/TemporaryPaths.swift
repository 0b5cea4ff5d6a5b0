import ApusStorage
import Foundation
import Synchronization

/// Removes a command's unfinished files and its temporary folder, however the process ends (A403).
///
/// The process removes them itself when it exits, and after a signal that it can catch. After SIGKILL or a
/// crash, its `FolderKeeper` removes the temporary folder, unless a whole container was killed. Neither the
/// folder nor the keeper exists until a file needs a name.
enum TemporaryPaths {
    private struct State {
        /// Whether a command-line tool owns the process. A test that runs a command keeps its own signals.
        var ownsProcess: Bool = false
        var watchesSignals: Bool = false
        var paths: Set<String> = []
        var keeper: FolderKeeper?
    }

    private static let state: Mutex<State> = Mutex(State())
    /// The pipe through which the signal handler wakes a thread that may remove files.
    private static let signalPipe: Atomic<Int32> = Atomic(-1)
    private static let folder: String = NSTemporaryDirectory() + "apus-\(UUID())"
    private static let endingSignals: [Int32] = [
        SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGALRM, SIGUSR1, SIGUSR2, SIGXCPU,
    ]

    /// Makes the process responsible for the temporary files of all modules.
    static func activate() {
        state.withLock { state in
            state.ownsProcess = true
            // The first process of a container ignores each signal for which it has no handler.
            if getpid() == 1 { watchSignalsOnce(&state) }
        }
        TemporaryFolder.use { makeFolder() }
    }

    /// Registers a file or a folder that must not outlive the command. Call it before you create the path.
    static func add(_ path: String) {
        state.withLock { state in
            state.paths.insert(path)
            watchSignalsOnce(&state)
        }
    }

    /// Ends the registration of a path that is complete or has been removed.
    static func release(_ path: String) { state.withLock { _ = $0.paths.remove(path) } }

    /// Runs `body`, and delays the end of the process by a watched signal until it returns.
    static func withoutInterruption(_ body: () throws(OperatorFailure) -> Void) throws(OperatorFailure) {
        try state.withLock { state throws(OperatorFailure) in
            watchSignalsOnce(&state)
            try body()
        }
    }

    /// Removes all registered paths, and calls `end`. Other threads cannot register or release any meanwhile.
    static func removeAll(andThen end: () -> Never) -> Never {
        state.withLock { state -> Never in
            for path in state.paths {
                // Rename the path first, so that other threads cannot add files below it.
                let moved: String = path + FolderKeeper.removalSuffix
                let isMoved: Bool = rename(path, moved) == 0
                try? FileManager.default.removeItem(atPath: isMoved ? moved : path)
            }
            state.keeper?.stop()
            end()
        }
    }

    private static func makeFolder() -> String {
        add(folder)
        return state.withLock { state in
            if state.keeper == nil { state.keeper = FolderKeeper(of: folder) }
            // The system can remove the folder while `apus backup create --every` waits.
            let exists: Bool = mkdir(folder, 0o700) == 0 || errno == EEXIST
            // Without the folder, the caller's own write fails and reports the cause.
            return exists ? folder + "/" : NSTemporaryDirectory()
        }
    }

    private static func watchSignalsOnce(_ state: inout State) {
        guard state.ownsProcess, !state.watchesSignals else { return }
        state.watchesSignals = true
        watchSignals()
    }

    private static func watchSignals() {
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else { return }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        signalPipe.store(ends[1], ordering: .releasing)
        Thread.detachNewThread { [readEnd = ends[0]] in
            // This thread inherits the mask of a pool's thread, which blocks signals.
            var none = sigset_t()
            sigemptyset(&none)
            pthread_sigmask(SIG_SETMASK, &none, nil)
            var received: UInt8 = 0
            while read(readEnd, &received, 1) != 1 {
                guard errno == EINTR else { return }
            }
            let number = Int32(received)
            removeAll {
                // End by the same signal, so that a shell script stops too. Process 1 is immune to it.
                signal(number, SIG_DFL)
                raise(number)
                _exit(128 + number)
            }
        }
        for number in endingSignals {
            let previous = signal(number) { number in
                var byte = UInt8(truncatingIfNeeded: number)
                _ = write(TemporaryPaths.signalPipe.load(ordering: .acquiring), &byte, 1)
            }
            // A signal that the parent has set to be ignored, as `nohup` does, stays ignored. The casts are
            // safe, because both values are optional function pointers.
            let wasIgnored: Bool =
                unsafeBitCast(previous, to: Int.self) == unsafeBitCast(SIG_IGN, to: Int.self)
            if wasIgnored { signal(number, SIG_IGN) }
        }
    }
}
