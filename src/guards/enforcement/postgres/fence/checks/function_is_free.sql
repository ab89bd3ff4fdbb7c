-- A step of --fence-function. Guarantees that fencepost_fence will raise these marks, and not those of another table.

IF {serves_other_marks} THEN
  RAISE EXCEPTION USING MESSAGE = 'fencepost: fencepost_fence serves another table of marks in this schema; move one of them to another schema';
END IF;
