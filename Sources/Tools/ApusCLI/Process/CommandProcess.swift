import Foundation

/// Prepares and ends the process of a command-line tool.
enum CommandProcess {
    /// Turns the failures of all writes into errors. Call it before any file is opened.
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
    }

    /// Ends the process. Success becomes a failure if a message could not be written.
    static func exit(_ code: Int32) -> Never {
        let isIncomplete: Bool = code == EXIT_SUCCESS && Console.hasLostMessages
        Foundation.exit(isIncomplete ? EXIT_FAILURE : code)
    }
}
