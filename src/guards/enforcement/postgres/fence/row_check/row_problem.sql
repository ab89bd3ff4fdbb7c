-- Replaces problem.sql if the resource has columns. It adds the two cases in which no lock would help.

CASE
        WHEN TG_OP = 'TRUNCATE' THEN 'affects all resources; call fencepost_allow_unfenced() first, in the same transaction'
        WHEN resource IS NULL THEN {null_problem}
        ELSE {problem} END
