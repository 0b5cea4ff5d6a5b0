#include "statistics.h"

#include <sqlite3.h>

void apus_disable_sqlite_statistics(void) { sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0); }
