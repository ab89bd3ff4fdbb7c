-- Part of apply.sql. Creates a function that programs call, but does not take it over from another table of marks in the
-- same schema: its callers would then raise the wrong marks.

IF to_regprocedure({function}) IS NULL OR NOT {serves_other_marks} THEN
  {create}
END IF;
