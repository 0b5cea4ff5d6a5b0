import ApusBase
import CApusSQLite
import CApusVFS

/// The C callbacks that SQLite invokes on the connection.
extension DatabaseConnection {
    private static func fromContext(_ context: UnsafeMutableRawPointer?) -> DatabaseConnection? {
        context.map { Unmanaged<DatabaseConnection>.fromOpaque($0).takeUnretainedValue() }
    }

    static func callbacks(_ context: UnsafeMutableRawPointer) -> apus_capture_calls {
        apus_capture_calls(
            context: context,
            size: { context, pages in
                DatabaseConnection.fromContext(context)?.performPageIO(.size) {
                    pages?.pointee = $0.pendingPageCount
                }
                    ?? SQLITE_MISUSE
            },
            read: { context, page, bytes in
                DatabaseConnection.fromContext(context)?.performPageIO(.read) { pages in
                    let room = UnsafeMutableRawBufferPointer(start: bytes, count: PageDelta.pageBytes)
                    try pages.read(page, into: room)
                } ?? SQLITE_MISUSE
            },
            write: { context, page, bytes in
                DatabaseConnection.fromContext(context)?.write(page, bytes) ?? SQLITE_MISUSE
            },
            truncate: { context, count in
                DatabaseConnection.fromContext(context)?.performPageIO(.truncate) { $0.truncate(to: count) }
                    ?? SQLITE_MISUSE
            },
            sync: { context in
                DatabaseConnection.fromContext(context)?.performPageIO(.sync) { _ in } ?? SQLITE_MISUSE
            },
            now: { context in
                Int64(
                    clamping: (DatabaseConnection.fromContext(context)?.transactionContext.nowMicros ?? 0)
                        / 1000)
            })
    }

    private func performPageIO(
        _ call: CaptureCall, _ body: (CapturedPages) throws -> Void
    ) -> Int32 {
        // Suspend the actor's memory limit, because page reads use the state store's SQLite connection, whose
        // allocations must not fail.
        let budget = apus_memory_budget_swap(nil)
        defer { apus_memory_budget_swap(budget) }
        do {
            if faultInjector?(call) == true {
                throw DatabaseError(.unavailable, "injected failure in \(call)")
            }
            try body(pages)
            return SQLITE_OK
        } catch {
            failure = failure ?? DatabaseError(pageFailure: error)
            return SQLITE_IOERR
        }
    }

    private func write(_ page: UInt32, _ bytes: UnsafeRawPointer?) -> Int32 {
        guard !isClosing else { return SQLITE_IOERR }
        guard pages.dirtyPageCount < max(1, limits.changedBytesMax / PageDelta.pageBytes) else {
            failure =
                failure
                ?? DatabaseError(
                    .limit,
                    """
                    the transaction exceeds the limit of \(limits.changedBytesMax) bytes of \
                    changed pages
                    """)
            return SQLITE_IOERR
        }
        return performPageIO(.write) {
            try $0.write(page, UnsafeRawBufferPointer(start: bytes, count: PageDelta.pageBytes))
        }
    }

    /// Installs the authorizer, the progress handler and the value size limit.
    func installHooks(_ context: UnsafeMutableRawPointer) {
        sqlite3_set_authorizer(
            handle,
            { context, action, first, second, database, _ in
                guard let connection = DatabaseConnection.fromContext(context) else { return SQLITE_DENY }
                func text(_ pointer: UnsafePointer<CChar>?) -> String? { pointer.map { String(cString: $0) } }
                // Allow column reads immediately, because they are by far the most frequent action.
                guard action != SQLITE_READ, !connection.isPrivileged else { return SQLITE_OK }
                if StatementRules.createsTemporaryObject(action, inDatabase: text(database)) {
                    connection.hasTemporaryObjects = true
                }
                if connection.isInScript {
                    connection.writtenTables.record(action, text(first))
                } else {
                    connection.foreignKeyHazards.record(action, text(first))
                }
                let intent = StatementIntent(action: action, text(first), text(second))
                if connection.isInScript, let intent {
                    connection.intent = intent
                    return intent.isEmulated ? SQLITE_IGNORE : SQLITE_OK
                }
                if intent == .foreignKeys(isOn: true) { return SQLITE_IGNORE }
                let refusal = StatementRules.rejectionReason(for: action, text(first), text(second))
                if let refusal { connection.rejectionReason = refusal }
                return refusal == nil ? SQLITE_OK : SQLITE_DENY
            }, context)
        // Check for cancellation and timeout every 1,000 SQLite instructions, which is every few
        // microseconds.
        sqlite3_progress_handler(
            handle, 1_000,
            { context in
                guard let connection = DatabaseConnection.fromContext(context) else { return 0 }
                if connection.isCancelled?() == true { return 1 }
                return connection.deadline?.isReached == true ? 1 : 0
            }, context)
        sqlite3_limit(handle, SQLITE_LIMIT_LENGTH, Int32(clamping: limits.valueBytesMax))
    }

    /// Replaces `random` and `randomblob` with seeded versions. The built-in ones use a process-wide
    /// generator.
    func registerFunctions(_ context: UnsafeMutableRawPointer) {
        // SQLITE_INNOCUOUS allows these functions in triggers, views and column defaults.
        let flags = SQLITE_UTF8 | SQLITE_INNOCUOUS
        sqlite3_create_function_v2(
            handle, "random", 0, flags, context,
            { call, _, _ in
                let connection = DatabaseConnection.fromContext(sqlite3_user_data(call))
                sqlite3_result_int64(call, Int64(bitPattern: connection?.random.next() ?? 0))
            }, nil, nil, nil)
        sqlite3_create_function_v2(
            handle, "randomblob", 1, flags, context,
            { call, _, arguments in
                guard let connection = DatabaseConnection.fromContext(sqlite3_user_data(call)) else { return }
                let count = max(1, sqlite3_value_int64(arguments?[0]))
                guard count <= connection.limits.valueBytesMax else {
                    return sqlite3_result_error_toobig(call)
                }
                var bytes: [UInt8] = []
                bytes.reserveCapacity(Int(count) + 8)
                while bytes.count < count {
                    withUnsafeBytes(of: connection.random.next().littleEndian) {
                        bytes.append(contentsOf: $0)
                    }
                }
                apus_result_blob_copy(call, bytes, Int32(count))
            }, nil, nil, nil)
    }
}

extension DatabaseError {
    /// Describes an error that occurred while reading or writing pages.
    init(pageFailure error: any Error) {
        self =
            error as? DatabaseError ?? DatabaseError(.unavailable, "cannot read the database pages: \(error)")
    }
}
