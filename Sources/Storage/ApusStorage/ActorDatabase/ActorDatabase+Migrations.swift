import ApusBase

extension ActorDatabase {
    /// Applies the pending migrations inside the open transaction. SQLite's `user_version` stores the number
    /// of applied migrations.
    /// - Throws: the error of the first failing migration, with its number. The caller must roll back.
    package func migrate(_ migrations: [SQL]) throws(DatabaseError) {
        let version = try first(Int.self, "PRAGMA user_version") ?? 0
        try Self.check(version: version, against: migrations.count)
        try withConnection { (connection, access) throws(DatabaseError) in
            var runner = ScriptRunner(on: connection, access: access, isMigration: true)
            for (index, migration) in migrations.enumerated().dropFirst(version) {
                let name: String = "migration \(index + 1) of \(migrations.count)"
                do throws(DatabaseError) {
                    _ = try runner.run(migration)
                } catch {
                    var failure = error
                    failure.message = "\(name): \(error.message)"
                    throw failure
                }
            }
            try runner.finish()
            // Runs as a privileged statement, because actors may not set this pragma.
            try connection.perform("PRAGMA user_version = \(migrations.count)")
        }
    }

    /// Returns whether all migrations are applied. Reads only the first page.
    /// - Throws: if the database has more migrations applied than the code declares.
    package static func isMigrated(_ firstPage: [UInt8]?, to count: Int) throws(DatabaseError) -> Bool {
        let version = migrationCount(firstPage)
        try check(version: version, against: count)
        return version == count
    }

    /// Returns the number of applied migrations.
    package static func migrationCount(_ firstPage: [UInt8]?) -> Int {
        // SQLite stores `user_version` in bytes 60 to 63 of the file header, in big-endian order.
        firstPage.map { page in
            Int(Int32(truncatingIfNeeded: page[60..<64].reduce(0) { $0 << 8 | Int($1) }))
        } ?? 0
    }

    private static func check(version: Int, against count: Int) throws(DatabaseError) {
        guard version >= 0 else {
            throw DatabaseError(
                .value,
                """
                user_version is \(version), but it is reserved for the migration count and must not \
                be negative
                """)
        }
        guard version > count else { return }
        throw DatabaseError(
            .refused,
            """
            the database has \(version) migrations applied, but this code declares only \(count); deploy \
            the newer release
            """)
    }
}
