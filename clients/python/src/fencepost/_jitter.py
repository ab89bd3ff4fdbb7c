"""The random part of pauses, which keeps calls from returning all at once."""

import random

# Leaves the sequence of the application's `random` unchanged.
uniform = random.SystemRandom().uniform
