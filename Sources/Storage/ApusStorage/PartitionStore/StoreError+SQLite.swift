extension StoreError {
    /// Converts an SQLite error. `what` names the file in messages, such as "the journal".
    init(_ error: SQLiteError, what: String, path: String) {
        if error.isFull {
            self = .full(path: path)
        } else if error.isReadOnly {
            self = .readOnly(path: path)
        } else if error.isBusy {
            self = .locked(directory: path)
        } else if error.isDamagedPage {
            self = .damaged(what: what, detail: "a page is unreadable or has a wrong checksum")
        } else if error.isIOError || error.isOpenFailure || error.isOutOfMemory {
            self = .io(operation: error.operation, path: path, reason: error.message)
        } else {
            // The store's statements never fail on intact files, so any other error indicates corruption.
            self = .damaged(what: what, detail: error.description)
        }
    }
}
