-- An expression for the end of the message of row_check.sql. It has the remedy, because many drivers hide the hint.

concat('needs the resource ', to_json(resource), '; hold its lock, and fence this transaction before the write')
