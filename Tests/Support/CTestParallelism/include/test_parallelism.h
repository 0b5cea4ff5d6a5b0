// This module has no interface. Linking it into the test program is enough.
