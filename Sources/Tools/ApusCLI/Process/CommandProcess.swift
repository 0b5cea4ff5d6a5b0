import Foundation

/// Prepares and ends the process of a command-line tool.
enum CommandProcess {
    /// Turns failed writes into errors, and takes charge of temporary files. Call it before opening a file.
    static func prepare() {
        // The next file or socket would take the number of a closed stream, and receive its output. A
        // placeholder that is open in the other direction fails like the closed stream.
        for stream in [STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO] where fcntl(stream, F_GETFD) == -1 {
            _ = open("/dev/null", stream == STDIN_FILENO ? O_WRONLY : O_RDONLY)
        }
        // Unlike an ignored signal, a handler is not inherited by child programs.
        for number in [SIGPIPE, SIGXFSZ] {
            signal(number) { _ in }
        }
        FolderKeeper.runIfRequested(by: Array(CommandLine.arguments.dropFirst()))
        TemporaryPaths.activate()
    }

    /// Ends the process. Success becomes a failure if a message could not be written.
    static func exit(_ code: Int32) -> Never {
        let isIncomplete: Bool = code == EXIT_SUCCESS && Console.hasLostMessages
        TemporaryPaths.removeAll { Foundation.exit(isIncomplete ? EXIT_FAILURE : code) }
    }
}
