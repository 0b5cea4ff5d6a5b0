// A preloaded library that gives connections the defaults of Apple's SQLite, and of a strict build.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <sqlite3.h>
#include <stddef.h>

int sqlite3_open_v2(const char *path, sqlite3 **database, int flags, const char *vfs) {
    int (*original)(const char *, sqlite3 **, int, const char *) = dlsym(RTLD_NEXT, "sqlite3_open_v2");
    int code = original(path, database, flags, vfs);
    if (code != SQLITE_OK) return code;
    sqlite3_db_config(*database, SQLITE_DBCONFIG_LEGACY_ALTER_TABLE, 1, NULL);
    sqlite3_db_config(*database, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
    sqlite3_db_config(*database, SQLITE_DBCONFIG_DQS_DDL, 0, NULL);
    sqlite3_db_config(*database, SQLITE_DBCONFIG_DQS_DML, 0, NULL);
    return code;
}
