import Foundation

/// A second process of the same program, which removes a folder when the first process has ended.
///
/// It waits for the end of a pipe, which the system closes even after SIGKILL.
struct FolderKeeper {
    /// The suffix of a path whose removal has begun.
    static let removalSuffix: String = ".removed"
    private static let flag: String = "--remove-temporary-folder-after-input"
    private static let stopTimeout: Duration = .seconds(2)

    private let input: Pipe = Pipe()
    private let process: Process = Process()

    /// Starts the process. Returns nil if that fails, in which case only the command removes the folder.
    init?(of folder: String) {
        // The program of `apus verify` must not keep the pipe open.
        _ = fcntl(input.fileHandleForWriting.fileDescriptor, F_SETFD, FD_CLOEXEC)
        guard let program = Bundle.main.executableURL else { return nil }
        process.executableURL = program
        process.arguments = [Self.flag, folder]
        process.standardInput = input
        process.standardOutput = FileHandle.nullDevice
        process.standardError = FileHandle.nullDevice
        do {
            try process.run()
        } catch {
            return nil
        }
    }

    /// Ends the keeper, and waits until it is reaped. As an orphan, it would remain a zombie in a container
    /// whose first process is a node.
    func stop() {
        guard process.isRunning else { return }
        kill(process.processIdentifier, SIGKILL)
        let deadline: ContinuousClock.Instant = .now + Self.stopTimeout
        while process.isRunning, ContinuousClock.now < deadline { usleep(1_000) }
    }

    /// Does the keeper's work and exits, if this process was started as one.
    static func runIfRequested(by arguments: [String]) {
        guard arguments.count == 2, arguments[0] == flag else { return }
        let folder: String = arguments[1]
        let isTemporaryFolder: Bool = folder.wholeMatch(of: /.*\/apus-[0-9A-F-]{36}/) != nil
        guard isTemporaryFolder else { exit(EXIT_FAILURE) }
        // A supervisor sends these signals to all processes of a job.
        for number in [SIGHUP, SIGINT, SIGQUIT, SIGTERM] { signal(number, SIG_IGN) }
        _ = try? FileHandle.standardInput.readToEnd()
        for path in [folder, folder + removalSuffix] { try? FileManager.default.removeItem(atPath: path) }
        exit(EXIT_SUCCESS)
    }
}
