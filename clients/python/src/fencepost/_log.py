"""The logger of the client and the guards."""

import logging

logger = logging.getLogger("fencepost")
